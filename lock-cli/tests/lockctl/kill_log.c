/* Preloaded into lockctl. Logs each call of kill(), which is how std signals a child, to standard error. */
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

int kill(pid_t pid, int signal) {
    dprintf(STDERR_FILENO, "kill(%d, %d)\n", pid, signal);
    return syscall(SYS_kill, pid, signal);
}
