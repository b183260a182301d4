// Loopback connections that carry length-prefixed frames.
#pragma once
#include "wire.h"

typedef struct Connection Connection;
typedef void Handler(Connection *);

struct Connection {
    int fd;
    // The other node's number, on a replication connection.
    int peer;
    Handler *on_readable;
    Buffer in, out;
};

void network_open(void);
int network_listen(int port);
// Retries for a minute, because the peer may still be filling its journal.
int network_connect(int port);
Connection *network_watch(int fd, Handler *on_readable);
// Waits for input, and calls the handler of everything that is readable.
void network_poll(int timeout_ms);
// Receives once, and calls `on_frame` for each complete frame.
void network_receive(Connection *connection, void (*on_frame)(Connection *, Reader *));
// Sends once on each connection that has output. Returns whether any output remains.
bool network_flush(void);
