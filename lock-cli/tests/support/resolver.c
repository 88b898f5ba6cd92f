/* Preloaded into lockctl. Resolves only TEST_DNS_NAME, by the file that TEST_DNS names: a delay in milliseconds, and
 * then the addresses in order. With TEST_DNS_LOSS set, the first lookup never returns. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    FILE *file = strcmp(name, getenv("TEST_DNS_NAME")) == 0 ? fopen(getenv("TEST_DNS"), "r") : NULL;
    unsigned delay = 0;
    char address[64];
    struct addrinfo **tail = result;
    *result = NULL;
    if (file == NULL) {
        return EAI_NONAME;
    }
    static atomic_flag has_lost = ATOMIC_FLAG_INIT;
    if (getenv("TEST_DNS_LOSS") != NULL && !atomic_flag_test_and_set(&has_lost)) {
        sleep(3600);
    }
    if (fscanf(file, "%u", &delay) == 1) {
        usleep(delay * 1000);
    }
    while (fscanf(file, "%63s", address) == 1 && real(address, service, hints, tail) == 0) {
        while (*tail != NULL) {
            tail = &(*tail)->ai_next;
        }
    }
    fclose(file);
    return *result == NULL ? EAI_NONAME : 0;
}
