/* Starts 6,000 processes, prints "ready", and exits with them at the end of its standard input. */
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

int main(void) {
    char byte;
    for (int i = 0; i < 6000; i++) {
        pid_t child = fork();
        if (child < 0) return 1;
        if (child == 0) _exit(read(STDIN_FILENO, &byte, 1) < 0);
    }
    puts("ready");
    fflush(stdout);
    while (wait(NULL) > 0) {}
    return 0;
}
