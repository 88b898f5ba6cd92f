/* Preloaded into lockctl. Hides the lists of children, as a kernel without CONFIG_PROC_CHILDREN does, and delays each
 * listing of /proc by DELAY seconds. */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    if (strstr(path, "/children")) {
        errno = ENOENT;
        return -1;
    }
    return openat(AT_FDCWD, path, flags, mode);
}

DIR *opendir(const char *path) {
    if (strcmp(path, "/proc") == 0) sleep(DELAY);
    int directory = openat(AT_FDCWD, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return directory < 0 ? NULL : fdopendir(directory);
}
