// Imitates a slow disk. With this library in LD_PRELOAD, each fsync and fdatasync takes SYNC_DELAY_US longer.
// Concurrent syncs wait side by side, as on a network volume. System calls that bypass the C library are not delayed.
#define _GNU_SOURCE

#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec delay;

__attribute__((constructor)) static void read_delay(void) {
    const char *text = getenv("SYNC_DELAY_US");
    long microseconds = text ? atol(text) : 0;
    delay = (struct timespec){microseconds / 1000000, microseconds % 1000000 * 1000};
}

static int delayed(long call, int fd) {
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
