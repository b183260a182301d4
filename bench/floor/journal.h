// One preallocated, circular file that makes the appends of all partitions durable with one sync.
#pragma once
#include "floor.h"

// Starts the sync thread. Returns an eventfd that becomes readable after each sync.
int journal_open(void);
void journal_stage(int partition, const uint8_t *batch, int length);
// Hands the staged batches to the sync thread. `received` has the number of each leader's newest request.
void journal_submit(const int64_t received[MAX_NODES]);
// Returns the number of the leader's newest request that is synced on this node.
int64_t journal_durable(int leader);
