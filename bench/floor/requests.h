// Dispatches clients' requests, and responds to those that a client sends before it produces or fetches.
#pragma once
#include "network.h"

void request_handle(Connection *client, Reader *request);
