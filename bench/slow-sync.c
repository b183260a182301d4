// Imitates a slow disk. With this library in LD_PRELOAD, each fsync and fdatasync takes SYNC_DELAY_US longer.
// Concurrent syncs wait side by side, as on a network volume. System calls that bypass the C library are not delayed.
// If SYNC_DELAY_SWITCH names a file, syncs are delayed only while it exists.
#define _GNU_SOURCE

#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec delay;
static const char *switch_file;

__attribute__((constructor)) static void read_delay(void) {
    const char *text = getenv("SYNC_DELAY_US");
    long microseconds = text ? atol(text) : 0;
    delay = (struct timespec){microseconds / 1000000, microseconds % 1000000 * 1000};
    switch_file = getenv("SYNC_DELAY_SWITCH");
}

static int delayed(long call, int fd) {
    if (switch_file && access(switch_file, F_OK) != 0)
        return syscall(call, fd);
    struct timespec remaining = delay;
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &remaining, &remaining) == EINTR)
        continue;
    return syscall(call, fd);
}

int fsync(int fd) {
    return delayed(SYS_fsync, fd);
}

int fdatasync(int fd) {
    return delayed(SYS_fdatasync, fd);
}
