// The floor does the least work that a broker can do for the keyed workload. It measures the machine's limit.
//
// It speaks enough of Kafka's protocol for the load generators, checks CRCs, replicates over TCP, and acknowledges a
// request when every node has synced it. It is not a broker: it trusts its input, listens only on loopback, and has no
// recovery, elections, indexes, producer state, limits or metrics.
//
// One thread runs the event loop and owns all state. A second syncs the journal, and a third syncs the segments.
#pragma once
#define _GNU_SOURCE

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#define TOPIC "keyed"

// Exits unless the condition holds. Unlike an assertion, it is always evaluated.
#define CHECK(condition)        \
    do {                        \
        if (!(condition)) {     \
            perror(#condition); \
            exit(1);            \
        }                       \
    } while (0)

enum {
    MAX_NODES = 3,
    JOURNAL_BYTES = 128 << 20,
    // A partition's tail is written to its segment at this size, or at a checkpoint.
    TAIL_BYTES = 64 << 10,
    // The shortest time between the starts of two journal syncs.
    SYNC_INTERVAL_US = 2500,
    // Every segment is written and synced once in this time.
    CHECKPOINT_US = 15000000,
};

typedef enum {
    BUFFERED,
    // Each append is one pwrite, and each read is one pread.
    WRITE_THROUGH,
    // Batches go only to the journal, which syncs without a pause. This is the disk's limit for a producer.
    SYNC_ONLY,
    // Batches are acknowledged and dropped. This is the producer's own limit.
    DISCARD,
} Mode;

typedef struct {
    int node, nodes, base_port, partitions;
    Mode mode;
} Options;

extern Options options;

// Whether batches are checked, written to segments and served to a consumer.
static inline bool keeps_logs(void) {
    return options.mode == BUFFERED || options.mode == WRITE_THROUGH;
}

static inline int64_t now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static inline void sleep_until(int64_t due_us) {
    int64_t remaining = due_us - now_us();
    if (remaining > 0)
        usleep(remaining);
}
