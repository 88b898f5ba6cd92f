/* Its main thread exits, and another one keeps the process alive. */
#include <pthread.h>
#include <unistd.h>

static void *work(void *unused) {
    sleep(60);
    return unused;
}

int main(void) {
    pthread_t worker;
    if (pthread_create(&worker, NULL, work, NULL) != 0) return 1;
    pthread_exit(NULL);
}
