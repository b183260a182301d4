// The floor's command line and event loop. floor.h describes the program, and the benchmarks build and run it.
#include "fetch.h"
#include "journal.h"
#include "log.h"
#include "produce.h"
#include "replication.h"
#include "requests.h"

#include <sys/eventfd.h>
#include <sys/socket.h>

enum { MAX_PARTITIONS = 1000000, BLOCKED_POLL_MS = 1, IDLE_POLL_MS = 100 };

Options options;

static int parse_number(const char *name, const char *text, int lowest, int highest) {
    char *end;
    long value = strtol(text, &end, 10);
    if (end == text || *end || value < lowest || value > highest) {
        fprintf(stderr, "floor: %s is \"%s\"; use a number from %d to %d\n", name, text, lowest, highest);
        exit(2);
    }
    return value;
}

// Returns BUFFERED for an unknown name.
static Mode parse_mode(const char *text) {
    static const char *names[] = {[WRITE_THROUGH] = "write-through", [SYNC_ONLY] = "sync-only", [DISCARD] = "discard"};
    for (Mode mode = WRITE_THROUGH; mode <= DISCARD; mode++) {
        if (strcmp(text, names[mode]) == 0)
            return mode;
    }
    return BUFFERED;
}

static void parse_options(int argc, char **argv) {
    options.mode = argc == 7 ? parse_mode(argv[6]) : BUFFERED;
    if (argc == 6 || options.mode != BUFFERED)
        options.nodes = parse_number("NODES", argv[2], 1, MAX_NODES);
    if (options.nodes != 1 && options.nodes != MAX_NODES) {
        fputs("usage: floor NODE NODES BASE_PORT PARTITIONS DIRECTORY [write-through | sync-only | discard]\n"
              "NODES is 1 or 3, and NODE counts from 0. A cluster uses six ports.\n",
              stderr);
        exit(2);
    }
    options.node = parse_number("NODE", argv[1], 0, options.nodes - 1);
    options.base_port = parse_number("BASE_PORT", argv[3], 1, UINT16_MAX - 2 * MAX_NODES);
    options.partitions = parse_number("PARTITIONS", argv[4], 1, MAX_PARTITIONS);
    if (chdir(argv[5]) != 0) {
        perror(argv[5]);
        exit(2);
    }
}

static void on_client_readable(Connection *client) {
    network_receive(client, request_handle);
}

static void on_new_client(Connection *listener) {
    network_watch(accept(listener->fd, NULL, NULL), on_client_readable);
}

// The event only wakes the loop, which reads the journal's progress in every turn.
static void on_journal_synced(Connection *event) {
    eventfd_t syncs;
    eventfd_read(event->fd, &syncs);
}

int main(int argc, char **argv) {
    parse_options(argc, argv);
    log_open();
    fetch_open();
    network_open();
    if (options.mode != DISCARD)
        network_watch(journal_open(), on_journal_synced);
    replication_connect();
    network_watch(network_listen(options.base_port + options.node), on_new_client);
    log_start_checkpoints();

    // A turn handles everything that is readable, so all of its output shares one send per socket.
    for (;;) {
        int64_t committed = options.mode == DISCARD ? INT64_MAX : replication_advance();
        produce_respond(committed);
        fetch_respond(committed);
        bool is_blocked = network_flush();
        network_poll(is_blocked ? BLOCKED_POLL_MS : IDLE_POLL_MS);
        log_write_due_tails();
    }
}
