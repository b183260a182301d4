// Each leader numbers its produce requests, and sends each one to its followers as one message.
//
// A message has the request's number, a count, and that many batches, each after its partition and length. A message
// without batches acknowledges all requests up to its number.
#pragma once
#include "floor.h"

void replication_connect(void);
// Starts the message for a request, and returns the request's number.
int64_t replication_begin(int batches);
void replication_add(int partition, const uint8_t *batch, int length);
void replication_send(void);
// Submits this turn's appends to the journal, and acknowledges what is synced. Returns the number of this leader's
// newest request that all nodes have synced.
int64_t replication_advance(void);
