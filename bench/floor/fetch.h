// Fetch v7, for one consumer that follows the end of the log in an incremental fetch session.
#pragma once
#include "network.h"

void fetch_open(void);
// Keeps the batch that was just appended, until the consumer fetches a later offset.
void fetch_retain(int index, int64_t request, const uint8_t *bytes, int length);
void fetch_handle(Connection *client, int correlation_id, Reader *request);
// Responds to the waiting request if there are committed batches, or if its deadline has passed.
void fetch_respond(int64_t committed);
