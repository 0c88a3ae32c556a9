/* A table-driven JSON codec, with which all control messages are read and written.
 *
 * Each kind of message is described by a table that lists its fields in the order in which they
 * are written. A field whose `phases` is 0 is present in every message of its kind. Any other
 * field has one bit for each variant of the message in which it appears. Only the files of this
 * folder and of commit/wire include this header. */
#pragma once

#include "shuffle/control/control_json.h"

enum {
    /* In `phases`: the field is absent if it is 0, false or empty. */
    OPTIONAL = 1 << 30,
};

/* The types of field. Most have an example of their JSON form. */
enum kind {
    NONE,
    PHASE, /* "Prepare" */
    WHY, /* "barrier" */
    STEP, /* "prepare": an enum epoch_kind */
    PLACING, /* "ask" */
    NUMBER, /* 5 */
    DIGITS, /* "5" */
    ID, /* "5", at least 1 */
    RESERVED, /* "0"; any digits are accepted */
    UNUSED, /* null; any value is accepted */
    EMPTY_TEXT, /* ""; any value is accepted */
    BOOLEAN,
    WATERMARK, /* -5 or null */
    TEXT,
    TEXT_OR_NULL, /* `count_offset` locates a bool that is false for null */
    STAGE,
    POSITION, /* "AAE=", in base64 */
    BINARY, /* the same, of any size */
    PLACE, /* {"epoch":"5","sinks":[…]} */
    PACKED_SINKS, /* [["1","1767225600000","3"]], packed as on the wire */
    OWNERS, /* "AAEA", one byte for each partition, in base64 */
    PARTITION, /* ["words","2","3","1","1767225600000","4","57"] */
    NAME, /* {"stage":"words","name":"import",…} */
    IDS, /* This and all following kinds are lists. */
    ASCENDING_IDS,
    GENERATIONS, /* digits, as many as members */
    PASSED, /* digits, at most one for each partition */
    STAGES,
    ASKED, /* {"2":"17"} */
    SINKS, /* {"words":"3"} */
    PLACES, /* {"words":{"epoch":"5","sinks":[…]}} */
    REASONS, /* {"words":"waits for node 3"} */
    CODES, /* [["48","3"]]: the code and the node of each entry of the preceding REASONS */
    STAGE_NUMBERS, /* {"words":"5"} */
    VOTERS, /* {"1":"5843"} */
    LEAVING, /* {"1":"1767225600000"} */
    NAMES,
    PARTITIONS,
};

struct field {
    const char *name;
    enum kind kind;
    /* The offset of the value in the decoded struct. */
    size_t offset;
    /* For a list, the offset of its length. */
    size_t count_offset;
    /* The phases or steps that have this field, one bit each, and possibly OPTIONAL. */
    unsigned phases;
};

/* Empties the memory for a new message, and finds the document's value. Returns false if the text
 * is too long or is not JSON. */
bool codec_begin(struct control_memory *m, struct bytes json, struct bytes *object);

/* Reads the common fields of an object. Unless `phases_of` is NULL, it then reads the fields of the
 * phases that this function selects for the message so far. */
bool codec_read_object(struct control_memory *m, struct bytes object, const struct field *fields,
        size_t count, unsigned (*phases_of)(const void *message), void *message);

/* Like codec_read_object, for a whole text. The `size` bytes of the message are zeroed first, and
 * again if the text is invalid. */
bool codec_read_message(struct control_memory *m, struct bytes json, const struct field *fields,
        size_t count, unsigned (*phases_of)(const void *message), void *message, size_t size);

/* Reads a single value into `at`. `count` receives the length of a list. */
bool codec_read_value(
        struct control_memory *m, enum kind kind, struct bytes value, void *at, size_t *count);

/* Returns whether two messages have equal values in all fields. The fields must be booleans, digits,
 * lists of ids, or counts. */
bool codec_are_equal(const struct field *fields, size_t count, const void *a, const void *b);

/* These write a text with a terminating NUL, or return ERR_FULL. A message gets its common fields
 * and the fields of `phases`. */
int codec_write_message(const struct field *fields, size_t count, unsigned phases,
        const void *message, char *text, size_t capacity);
int codec_write_value(enum kind kind, const void *at, size_t count, char *text, size_t capacity);
