#include "fetch.h"
#include "log.h"

typedef struct Batch {
    struct Batch *next;
    int64_t end_offset, position, request;
    int length;
    // Empty in write-through mode.
    uint8_t bytes[];
} Batch;

// The partitions that may have retained batches. A response visits no others.
static int *active, active_count;

static struct {
    // Null if no request is waiting.
    Connection *client;
    int correlation_id;
    int64_t deadline;
} waiting;

void fetch_open(void) {
    CHECK(active = calloc(options.partitions, sizeof *active));
}

void fetch_retain(int index, int64_t request, const uint8_t *bytes, int length) {
    Partition *partition = &partitions[index];
    size_t copied = options.mode == WRITE_THROUGH ? 0 : length;
    Batch *batch = malloc(sizeof *batch + copied);
    CHECK(batch);
    *batch = (Batch){
        .end_offset = partition->end_offset,
        .position = partition->size - length,
        .request = request,
        .length = length,
    };
    memcpy(batch->bytes, bytes, copied);
    if (partition->oldest)
        partition->newest->next = batch;
    else
        partition->oldest = batch;
    partition->newest = batch;
    if (!partition->is_active) {
        partition->is_active = true;
        active[active_count++] = index;
    }
}

static void release_before(Partition *partition, int64_t offset) {
    while (partition->oldest && partition->oldest->end_offset <= offset) {
        Batch *batch = partition->oldest;
        partition->oldest = batch->next;
        free(batch);
    }
}

void fetch_handle(Connection *client, int correlation_id, Reader *request) {
    waiting.client = client;
    waiting.correlation_id = correlation_id;
    skip(request, 4); // replica id
    waiting.deadline = now_us() + get(request, 4) * 1000;
    skip(request, 4 + 4 + 1 + 4 + 4); // minimum and maximum bytes, isolation level, session id and epoch
    for (int topics = get(request, 4); topics > 0; topics--) {
        skip_string(request);
        for (int count = get(request, 4); count > 0; count--) {
            Partition *partition = &partitions[get(request, 4)];
            partition->is_in_session = true;
            release_before(partition, get(request, 8));
            skip(request, 8 + 4); // log start offset, maximum bytes
        }
    }
}

static void put_partition(Buffer *out, int index, int64_t committed) {
    Partition *partition = &partitions[index];
    put(out, 4, index);
    put(out, 2, 0);                     // error code
    put(out, 8, partition->end_offset); // high watermark
    put(out, 8, partition->end_offset); // last stable offset
    put(out, 8, 0);                     // log start offset
    put(out, 4, 0);                     // aborted transactions
    size_t records = begin_length(out);
    ssize_t on_disk = 0;
    for (Batch *batch = partition->oldest; batch && batch->request <= committed; batch = batch->next) {
        if (options.mode == WRITE_THROUGH)
            on_disk += batch->length;
        else
            put_bytes(out, batch->bytes, batch->length);
    }
    if (on_disk) {
        CHECK(pread(partition->file, reserve(out, on_disk), on_disk, partition->oldest->position) == on_disk);
        out->length += on_disk;
    }
    end_length(out, records);
}

// Writes the array of partitions with committed batches, and returns their number. Prunes `active` in the same pass.
static int put_partitions(Buffer *out, int64_t committed) {
    size_t count_at = begin_length(out);
    int count = 0, kept = 0;
    for (int i = 0; i < active_count; i++) {
        int index = active[i];
        Partition *partition = &partitions[index];
        if (!partition->oldest) {
            partition->is_active = false;
            continue;
        }
        active[kept++] = index;
        if (partition->is_in_session && partition->oldest->request <= committed) {
            put_partition(out, index, committed);
            count++;
        }
    }
    active_count = kept;
    store(out->data + count_at, 4, count);
    return count;
}

void fetch_respond(int64_t committed) {
    if (!waiting.client)
        return;
    Buffer *out = &waiting.client->out;
    size_t frame = begin_length(out);
    put(out, 4, waiting.correlation_id);
    put(out, 4, 0); // throttle time
    put(out, 2, 0); // error code
    put(out, 4, 1); // session id
    put(out, 4, 1); // topic count
    put_string(out, TOPIC);
    if (put_partitions(out, committed) == 0 && now_us() < waiting.deadline) {
        out->length = frame;
        return;
    }
    end_length(out, frame);
    waiting.client = NULL;
}
