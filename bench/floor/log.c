#include "log.h"
#include "journal.h"

#include <fcntl.h>
#include <pthread.h>
#include <sys/resource.h>

#ifdef __aarch64__
#include <arm_acle.h>
#define CRC_WORD __crc32cd
#define CRC_BYTE __crc32cb
#else
#include <nmmintrin.h>
#define CRC_WORD _mm_crc32_u64
#define CRC_BYTE _mm_crc32_u8
#endif

// Positions in a record batch. The CRC covers everything from the attributes on.
enum { CRC_AT = 17, ATTRIBUTES_AT = 21, LAST_OFFSET_DELTA_AT = 23 };

Partition *partitions;
static int64_t next_tail_due;

// Not inlined, so that a profile shows it.
__attribute__((noinline)) static uint32_t crc32c(const uint8_t *bytes, size_t length) {
    uint64_t crc = 0xffffffff, word;
    for (; length >= sizeof word; bytes += sizeof word, length -= sizeof word) {
        memcpy(&word, bytes, sizeof word);
        crc = CRC_WORD(crc, word);
    }
    while (length--)
        crc = CRC_BYTE(crc, *bytes++);
    return ~crc;
}

void log_open(void) {
    struct rlimit files;
    CHECK(getrlimit(RLIMIT_NOFILE, &files) == 0);
    files.rlim_cur = files.rlim_max;
    CHECK(setrlimit(RLIMIT_NOFILE, &files) == 0);
    CHECK(partitions = calloc(options.partitions, sizeof *partitions));
    for (int index = 0; index < options.partitions; index++) {
        char name[32];
        snprintf(name, sizeof name, "%d.log", index);
        CHECK((partitions[index].file = open(name, O_RDWR | O_CREAT, 0600)) >= 0);
    }
}

static void write_tail(Partition *partition) {
    ssize_t length = partition->tail.length;
    if (length)
        CHECK(pwrite(partition->file, partition->tail.data, length, partition->size - length) == length);
    partition->tail.length = 0;
}

void log_append(int index, const uint8_t *batch, int length) {
    Partition *partition = &partitions[index];
    partition->end_offset += load(batch + LAST_OFFSET_DELTA_AT, 4) + 1;
    if (options.mode != DISCARD)
        journal_stage(index, batch, length);
    if (!keeps_logs())
        return;
    CHECK(crc32c(batch + ATTRIBUTES_AT, length - ATTRIBUTES_AT) == (uint32_t)load(batch + CRC_AT, 4));
    put_bytes(&partition->tail, batch, length);
    partition->size += length;
    if (options.mode == WRITE_THROUGH || partition->tail.length >= TAIL_BYTES)
        write_tail(partition);
}

static void *sync_segments(void *unused) {
    for (int64_t turn = 0, due = now_us();; turn++) {
        due += CHECKPOINT_US / options.partitions;
        sleep_until(due);
        CHECK(fdatasync(partitions[turn % options.partitions].file) == 0);
    }
    return unused;
}

void log_start_checkpoints(void) {
    next_tail_due = now_us();
    pthread_t thread;
    if (keeps_logs())
        CHECK(pthread_create(&thread, NULL, sync_segments, NULL) == 0);
}

void log_write_due_tails(void) {
    static int64_t turn;
    for (; next_tail_due < now_us(); next_tail_due += CHECKPOINT_US / options.partitions)
        write_tail(&partitions[turn++ % options.partitions]);
}
