#include "requests.h"
#include "fetch.h"
#include "produce.h"

enum { PRODUCE = 0, FETCH = 1, LIST_OFFSETS = 2, METADATA = 3, API_VERSIONS = 18, INIT_PRODUCER_ID = 22 };
enum { UNSUPPORTED_VERSION = 35 };

// Only the highest versions are implemented. Clients infer the record format from the lowest ones.
static const struct {
    int key, lowest, highest;
} apis[] = {
    {PRODUCE, 3, 7}, {FETCH, 4, 7}, {LIST_OFFSETS, 1, 1}, {METADATA, 1, 1}, {API_VERSIONS, 0, 0}, {INIT_PRODUCER_ID, 0, 0},
};

static void put_api_versions(Buffer *out, int version) {
    int count = version == 0 ? sizeof apis / sizeof *apis : 0;
    put(out, 2, version == 0 ? 0 : UNSUPPORTED_VERSION);
    put(out, 4, count);
    for (int i = 0; i < count; i++) {
        put(out, 2, apis[i].key);
        put(out, 2, apis[i].lowest);
        put(out, 2, apis[i].highest);
    }
}

static void put_producer_id(Buffer *out, int64_t id) {
    put(out, 4, 0); // throttle time
    put(out, 2, 0); // error code
    put(out, 8, id);
    put(out, 2, 0); // epoch
}

static void put_metadata(Buffer *out) {
    put(out, 4, options.nodes);
    for (int node = 0; node < options.nodes; node++) {
        put(out, 4, node);
        put_string(out, "127.0.0.1");
        put(out, 4, options.base_port + node);
        put(out, 2, -1); // rack
    }
    put(out, 4, 0); // controller
    put(out, 4, 1); // topic count
    put(out, 2, 0); // error code
    put_string(out, TOPIC);
    put(out, 1, 0); // is internal
    put(out, 4, options.partitions);
    for (int index = 0; index < options.partitions; index++) {
        put(out, 2, 0); // error code
        put(out, 4, index);
        put(out, 4, index % options.nodes); // leader
        put(out, 4, 0);                     // replicas
        put(out, 4, 0);                     // in-sync replicas
    }
}

static void put_start_offsets(Buffer *out, Reader *request) {
    skip(request, 4 + 4); // replica id, topic count
    skip_string(request);
    int count = get(request, 4);
    put(out, 4, 1); // topic count
    put_string(out, TOPIC);
    put(out, 4, count);
    while (count--) {
        put(out, 4, get(request, 4)); // partition
        skip(request, 8);             // requested timestamp
        put(out, 2, 0);               // error code
        put(out, 8, -1);              // timestamp
        put(out, 8, 0);               // offset
    }
}

void request_handle(Connection *client, Reader *request) {
    int key = get(request, 2);
    int version = get(request, 2);
    int correlation_id = get(request, 4);
    skip_string(request); // client id
    if (key == PRODUCE) {
        produce_handle(client, correlation_id, request);
        return;
    }
    if (key == FETCH) {
        fetch_handle(client, correlation_id, request);
        return;
    }
    Buffer *out = &client->out;
    size_t frame = begin_length(out);
    put(out, 4, correlation_id);
    switch (key) {
    case API_VERSIONS:
        put_api_versions(out, version);
        break;
    case INIT_PRODUCER_ID:
        put_producer_id(out, client->fd * MAX_NODES + options.node);
        break;
    case METADATA:
        put_metadata(out);
        break;
    case LIST_OFFSETS:
        put_start_offsets(out, request);
        break;
    default:
        fprintf(stderr, "floor: unsupported API key %d; use the clients of bench/keyed.sh or bench/kafka-tools.sh\n", key);
        exit(1);
    }
    end_length(out, frame);
}
