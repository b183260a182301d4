#include "replication.h"
#include "journal.h"
#include "log.h"
#include "network.h"

#include <sys/socket.h>

static Connection *peers[MAX_NODES];
static Buffer message;
// By leader: the newest request that this node has appended, and the newest that it has reported as synced.
static int64_t received[MAX_NODES], reported[MAX_NODES];
// By follower: the newest of this node's requests that it has synced.
static int64_t acknowledged[MAX_NODES];

static void on_message(Connection *connection, Reader *frame) {
    int64_t request = get(frame, 8);
    int batches = get(frame, 4);
    if (batches)
        received[connection->peer] = request;
    else
        acknowledged[connection->peer] = request;
    while (batches--) {
        int partition = get(frame, 4);
        int length = get(frame, 4);
        log_append(partition, skip(frame, length), length);
    }
}

static void on_readable(Connection *connection) {
    network_receive(connection, on_message);
}

static void add_peer(int node, int fd) {
    peers[node] = network_watch(fd, on_readable);
    peers[node]->peer = node;
}

void replication_connect(void) {
    if (options.nodes == 1)
        return;
    // A ring of three nodes connects every pair.
    int next = (options.node + 1) % MAX_NODES, previous = (options.node + 2) % MAX_NODES;
    int first_port = options.base_port + MAX_NODES;
    int listener = network_listen(first_port + options.node);
    add_peer(next, network_connect(first_port + next));
    add_peer(previous, accept(listener, NULL, NULL));
}

int64_t replication_begin(int batches) {
    int64_t request = ++received[options.node];
    message.length = 0;
    begin_length(&message);
    put(&message, 8, request);
    put(&message, 4, batches);
    return request;
}

void replication_add(int partition, const uint8_t *batch, int length) {
    if (options.nodes == 1)
        return;
    put(&message, 4, partition);
    put(&message, 4, length);
    put_bytes(&message, batch, length);
}

void replication_send(void) {
    end_length(&message, 0);
    for (int node = 0; node < options.nodes; node++) {
        if (node != options.node)
            put_bytes(&peers[node]->out, message.data, message.length);
    }
}

static void acknowledge(int leader) {
    int64_t synced = journal_durable(leader);
    if (synced == reported[leader])
        return;
    reported[leader] = synced;
    Buffer *out = &peers[leader]->out;
    size_t frame = begin_length(out);
    put(out, 8, synced);
    put(out, 4, 0); // batches
    end_length(out, frame);
}

int64_t replication_advance(void) {
    journal_submit(received);
    int64_t committed = journal_durable(options.node);
    for (int node = 0; node < options.nodes; node++) {
        if (node == options.node)
            continue;
        acknowledge(node);
        if (acknowledged[node] < committed)
            committed = acknowledged[node];
    }
    return committed;
}
