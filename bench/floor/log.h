// The partitions. Each has one segment file, and a tail in memory that is not written yet.
#pragma once
#include "wire.h"

typedef struct {
    int file;
    // Both include the tail.
    int64_t end_offset, size;
    Buffer tail;
    // The rest belongs to fetch.c. It is here so that an append touches only one structure.
    bool is_active, is_in_session;
    struct Batch *oldest, *newest;
} Partition;

extern Partition *partitions;

void log_open(void);
// Checks the batch's CRC, and adds it to the journal and the partition's tail.
void log_append(int index, const uint8_t *batch, int length);
// Checkpoints take the partitions in turn, evenly spread over CHECKPOINT_US.
void log_start_checkpoints(void);
void log_write_due_tails(void);
