/* Preloaded into lockctl. Starts the program PS instead of /bin/ps. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <spawn.h>
#include <string.h>

int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, char *const argv[], char *const envp[]) {
    typeof(posix_spawnp) *spawn = dlsym(RTLD_NEXT, "posix_spawnp");
    return spawn(pid, strcmp(file, "/bin/ps") == 0 ? PS : file, actions, attributes, argv, envp);
}
