#include "journal.h"
#include "wire.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>

enum { BLOCK_BYTES = 4096, FILL_BYTES = 1 << 20 };

static int file, synced_event;
static Buffer staged;
static _Atomic int64_t durable[MAX_NODES];

// The lock protects the next group and its request numbers.
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t group_ready = PTHREAD_COND_INITIALIZER;
static Buffer group;
static int64_t group_requests[MAX_NODES];

// Waits for a group and moves it to `blocks`. Returns its length, rounded up for direct I/O.
static size_t take_group(uint8_t *blocks, int64_t requests[MAX_NODES]) {
    pthread_mutex_lock(&lock);
    while (!group.length)
        pthread_cond_wait(&group_ready, &lock);
    size_t length = (group.length + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
    CHECK(length <= JOURNAL_BYTES);
    memcpy(blocks, group.data, group.length);
    group.length = 0;
    memcpy(requests, group_requests, sizeof group_requests);
    pthread_mutex_unlock(&lock);
    return length;
}

static void *sync_groups(void *blocks) {
    for (size_t position = 0;;) {
        int64_t requests[MAX_NODES];
        size_t length = take_group(blocks, requests);
        int64_t began = now_us();
        if (position + length > JOURNAL_BYTES)
            position = 0;
        CHECK(pwrite(file, blocks, length, position) == (ssize_t)length);
        CHECK(fdatasync(file) == 0);
        position += length;
        for (int leader = 0; leader < options.nodes; leader++)
            atomic_store_explicit(&durable[leader], requests[leader], memory_order_release);
        eventfd_write(synced_event, 1);
        if (options.mode != SYNC_ONLY)
            sleep_until(began + SYNC_INTERVAL_US);
    }
    return NULL;
}

int journal_open(void) {
    CHECK((file = open("journal", O_RDWR | O_CREAT | O_DIRECT, 0600)) >= 0);
    void *blocks = aligned_alloc(BLOCK_BYTES, JOURNAL_BYTES);
    CHECK(blocks);
    // Once every block is written, a sync has no file system metadata to commit.
    memset(blocks, 0, FILL_BYTES);
    for (int filled = 0; filled < JOURNAL_BYTES; filled += FILL_BYTES)
        CHECK(write(file, blocks, FILL_BYTES) == FILL_BYTES);
    CHECK(syncfs(file) == 0);
    CHECK((synced_event = eventfd(0, 0)) >= 0);
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, sync_groups, blocks) == 0);
    return synced_event;
}

void journal_stage(int partition, const uint8_t *batch, int length) {
    put(&staged, 4, partition);
    put_bytes(&staged, batch, length);
}

void journal_submit(const int64_t received[MAX_NODES]) {
    if (!staged.length)
        return;
    pthread_mutex_lock(&lock);
    put_bytes(&group, staged.data, staged.length);
    staged.length = 0;
    memcpy(group_requests, received, sizeof group_requests);
    pthread_mutex_unlock(&lock);
    pthread_cond_signal(&group_ready);
}

int64_t journal_durable(int leader) {
    return atomic_load_explicit(&durable[leader], memory_order_acquire);
}
