// Growable buffers, and Kafka's big-endian integers and strings. Widths are in bytes.
#pragma once
#include "floor.h"

#include <string.h>

typedef struct {
    uint8_t *data;
    size_t length, capacity;
} Buffer;

typedef struct {
    uint8_t *next;
} Reader;

static inline void store(uint8_t *bytes, int width, int64_t value) {
    for (; width--; value >>= 8)
        bytes[width] = value;
}

static inline int64_t load(const uint8_t *bytes, int width) {
    int64_t value = (int8_t)bytes[0];
    for (int i = 1; i < width; i++)
        value = value * 256 + bytes[i];
    return value;
}

// Returns room for `length` bytes at the end. The caller adds what it has used to the buffer's length.
static inline uint8_t *reserve(Buffer *buffer, size_t length) {
    if (buffer->length + length > buffer->capacity) {
        buffer->capacity = (buffer->length + length) * 2;
        CHECK(buffer->data = realloc(buffer->data, buffer->capacity));
    }
    return buffer->data + buffer->length;
}

static inline void drop_front(Buffer *buffer, size_t length) {
    buffer->length -= length;
    memmove(buffer->data, buffer->data + length, buffer->length);
}

static inline void put_bytes(Buffer *buffer, const void *bytes, size_t length) {
    memcpy(reserve(buffer, length), bytes, length);
    buffer->length += length;
}

static inline void put(Buffer *buffer, int width, int64_t value) {
    store(reserve(buffer, width), width, value);
    buffer->length += width;
}

static inline void put_string(Buffer *buffer, const char *text) {
    put(buffer, 2, strlen(text));
    put_bytes(buffer, text, strlen(text));
}

// Leaves room for a length, and returns its position for `end_length`.
static inline size_t begin_length(Buffer *buffer) {
    put(buffer, 4, 0);
    return buffer->length - 4;
}

static inline void end_length(Buffer *buffer, size_t position) {
    store(buffer->data + position, 4, buffer->length - position - 4);
}

// Returns the bytes that it has skipped.
static inline uint8_t *skip(Reader *reader, size_t length) {
    reader->next += length;
    return reader->next - length;
}

static inline int64_t get(Reader *reader, int width) {
    return load(skip(reader, width), width);
}

static inline void skip_string(Reader *reader) {
    int length = get(reader, 2);
    if (length > 0)
        skip(reader, length);
}
