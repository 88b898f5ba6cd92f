/* A library for LD_PRELOAD that shifts a process's wall clock. The file named by LOCK_LAB_CLOCK holds the offset in
 * seconds, as an int64_t in native byte order. Other clocks are unaffected. */
#define _GNU_SOURCE
#include <elf.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *ahead;

__attribute__((constructor)) static void load(void)
{
    const char *path = getenv("LOCK_LAB_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return;
    void *mapped = mmap(NULL, sizeof *ahead, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (mapped != MAP_FAILED)
        ahead = mapped;
}

static int64_t seconds(void)
{
    return ahead ? *ahead : 0;
}

/* Go calls this too, and may own the thread pointer. So it must not use thread-local storage unless it fails. */
static int read_clock(clockid_t id, struct timespec *now)
{
    int failed = syscall(SYS_clock_gettime, id, now);
    if (!failed && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
        now->tv_sec += seconds();
    return failed;
}

int clock_gettime(clockid_t id, struct timespec *now)
{
    return read_clock(id, now);
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
    int failed = syscall(SYS_gettimeofday, now, zone);
    if (!failed && now)
        now->tv_sec += seconds();
    return failed;
}

time_t time(time_t *at)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (at)
        *at = now.tv_sec;
    return now.tv_sec;
}

#if defined(__x86_64__) && defined(__GLIBC__)
/* Go bypasses libc. It looks up clock_gettime in the vDSO, which it finds through the auxiliary vector. This is the
 * smallest ELF image that Go accepts in its place. It lacks ELF's magic number, so that other parsers ignore it. */
#define AT(field) offsetof(struct image, field)
static struct image {
    Elf64_Ehdr header;
    Elf64_Phdr segments[2];
    Elf64_Dyn dynamic[5];
    Elf64_Sym symbols[2];
    Elf64_Verdef version;
    Elf32_Word hash[5];
    char names[32];
} image = {
    .header = {.e_phoff = AT(segments), .e_phnum = 2},
    .segments = {{.p_type = PT_LOAD}, {.p_type = PT_DYNAMIC, .p_offset = AT(dynamic)}},
    .dynamic = {
        {DT_SYMTAB, {AT(symbols)}},
        {DT_HASH, {AT(hash)}},
        {DT_STRTAB, {AT(names)}},
        {DT_VERDEF, {AT(version)}},
    },
    .symbols = {{0}, {.st_name = 1, .st_info = ELF64_ST_INFO(STB_GLOBAL, STT_FUNC), .st_shndx = 1}},
    .version = {.vd_flags = VER_FLG_BASE}, /* Go crashes without a version. */
    .hash = {1, 2, 1},                     /* One bucket, which leads to symbol 1. */
    .names = "\0__vdso_clock_gettime",
};

/* This runs after glibc has read the auxiliary vector, and before Go's runtime does. */
__attribute__((constructor)) static void replace_vdso(int argc, char **argv)
{
    image.symbols[1].st_value = (uintptr_t)read_clock - (uintptr_t)&image;

    /* The auxiliary vector follows the arguments and the environment, each of which ends with a null pointer. */
    char **variable = argv + argc + 1;
    while (*variable)
        variable++;
    for (Elf64_auxv_t *entry = (Elf64_auxv_t *)(variable + 1); entry->a_type != AT_NULL; entry++) {
        if (entry->a_type == AT_SYSINFO_EHDR)
            entry->a_un.a_val = (uintptr_t)&image;
    }
}
#endif
