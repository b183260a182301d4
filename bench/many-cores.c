// Imitates a large machine. With this library in LD_PRELOAD, sched_getaffinity reports PRETENDED_CORES cores, from which a
// program sizes its thread pools. The threads still share the real cores.
#define _GNU_SOURCE

#include <sched.h>
#include <stdlib.h>

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
    (void)pid;
    const char *text = getenv("PRETENDED_CORES");
    long cores = text ? atol(text) : 1;
    CPU_ZERO_S(size, set);
    for (long core = 0; core < cores; core++)
        CPU_SET_S(core, size, set);
    return 0;
}
