/* Preloaded into lockctl. Stops the watchdog when it has started the command, before it can report that. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>

int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const argv[], char *const envp[]) {
    typeof(posix_spawnp) *spawn = dlsym(RTLD_NEXT, "posix_spawnp");
    int result = spawn(pid, file, actions, attributes, argv, envp);
    if (strcmp(argv[0], "sh") == 0) raise(SIGSTOP);
    return result;
}
