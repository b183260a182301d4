// Produce v7. The response is built at once, and held back until the request is committed.
#pragma once
#include "network.h"

void produce_handle(Connection *client, int correlation_id, Reader *request);
void produce_respond(int64_t committed);
