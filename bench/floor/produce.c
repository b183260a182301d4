#include "produce.h"
#include "fetch.h"
#include "log.h"
#include "replication.h"

typedef struct Pending {
    struct Pending *next;
    int64_t request;
    Connection *client;
    Buffer response;
} Pending;

static Pending *oldest, *newest;

static void append_batch(Pending *pending, Reader *request) {
    int index = get(request, 4);
    int length = get(request, 4);
    uint8_t *batch = skip(request, length);
    int64_t base_offset = partitions[index].end_offset;
    store(batch, 8, base_offset);
    log_append(index, batch, length);
    if (keeps_logs())
        fetch_retain(index, pending->request, batch, length);
    replication_add(index, batch, length);

    Buffer *out = &pending->response;
    put(out, 4, index);
    put(out, 2, 0); // error code
    put(out, 8, base_offset);
    put(out, 8, -1); // log append time
    put(out, 8, 0);  // log start offset
}

void produce_handle(Connection *client, int correlation_id, Reader *request) {
    skip_string(request);     // transactional id
    skip(request, 2 + 4 + 4); // acks, timeout, topic count
    skip_string(request);     // topic
    int batches = get(request, 4);

    Pending *pending = calloc(1, sizeof *pending);
    CHECK(pending);
    pending->client = client;
    pending->request = replication_begin(batches);
    Buffer *out = &pending->response;
    size_t frame = begin_length(out);
    put(out, 4, correlation_id);
    put(out, 4, 1); // topic count
    put_string(out, TOPIC);
    put(out, 4, batches);
    while (batches--)
        append_batch(pending, request);
    put(out, 4, 0); // throttle time
    end_length(out, frame);
    replication_send();

    if (oldest)
        newest->next = pending;
    else
        oldest = pending;
    newest = pending;
}

void produce_respond(int64_t committed) {
    while (oldest && oldest->request <= committed) {
        Pending *pending = oldest;
        oldest = pending->next;
        put_bytes(&pending->client->out, pending->response.data, pending->response.length);
        free(pending->response.data);
        free(pending);
    }
}
