/* The structures of Arrow's C data interface and C stream interface.
 *
 * Arrow has frozen their layout, so that a program can exchange columns without depending on any
 * of its libraries. The fields have the names that the specification gives them. */
#pragma once

#include <stdint.h>

struct arrow_schema {
    const char *format;
    const char *name;
    const char *metadata;
    int64_t flags;
    int64_t n_children;
    struct arrow_schema **children;
    struct arrow_schema *dictionary;
    void (*release)(struct arrow_schema *schema); /* NULL once the schema has been released. */
    void *private_data;
};

struct arrow_array {
    int64_t length;
    int64_t null_count;
    int64_t offset;
    int64_t n_buffers;
    int64_t n_children;
    const void **buffers;
    struct arrow_array **children;
    struct arrow_array *dictionary;
    void (*release)(struct arrow_array *array); /* NULL once the array has been released. */
    void *private_data;
};

/* The functions return 0 or an errno. At the end, `get_next` stores a released array. */
struct arrow_stream {
    int (*get_schema)(struct arrow_stream *stream, struct arrow_schema *schema);
    int (*get_next)(struct arrow_stream *stream, struct arrow_array *array);
    const char *(*get_last_error)(struct arrow_stream *stream);
    void (*release)(struct arrow_stream *stream); /* NULL once the stream has been released. */
    void *private_data;
};
