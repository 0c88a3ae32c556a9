/* Requests of local programs: the JSON in a CALL frame (docs/internals/requests.md). A field that
 * is absent is empty, 0 or false. */
#pragma once

#include "api/request_report.h"
#include "api/request_table.h"
#include "base/bytes.h"
#include "base/error.h"

enum {
    REQUEST_KEYS_MAX = 64, /* The most rows that the answer to `keys` can have. */
    REQUEST_NODES_MAX = 5, /* The most node ids that a request can list. */
};

enum request_command {
#define CONSTANT(command, name, handler, access) command,
    REQUEST_TABLE(CONSTANT)
#undef CONSTANT
};

enum request_source_state {
    REQUEST_SOURCE_RUNNING,
    REQUEST_SOURCE_STOPPED,
    REQUEST_SOURCE_FAILED,
    REQUEST_SOURCE_WAITING,
    REQUEST_SOURCE_LOSING,
};

struct request_source {
    enum request_source_state state;
    uint64_t run; /* Distinguishes the sources that use one name after another. */
    struct bytes error;
};

struct request_end {
    uint64_t exit_code;
    uint64_t signal; /* The signal that has ended the program, or 0. */
    bool was_stopped; /* The program had been asked to stop. */
};

enum {
    REQUEST_SECRET_BYTES = 256, /* room for a cluster key and a comment */
};

struct request {
    enum request_command command;
    struct bytes key;
    struct bytes value;
    struct bytes prefix;
    struct bytes stage;
    struct bytes name;
    struct bytes address; /* For REQUEST_REGISTER_PEER. */
    struct bytes reason; /* For REQUEST_ABORT_GROUP. */
    uint64_t node; /* A node's id, or 0 for the local node. */
    uint64_t nodes[REQUEST_NODES_MAX];
    size_t nodes_count;
    uint64_t wait; /* For REQUEST_MEMBERS: the number of members that must be live and active. */
    uint64_t epoch;
    uint64_t checkpoint;
    uint64_t hash; /* For REQUEST_OWNER: the XXH3-64 of the key, which may consist of any bytes. */
    uint32_t partition;
    bool ttl;
    bool keep;
    bool all;
    bool dead;
    bool exact; /* For REQUEST_KV_LS: `prefix` is the whole name. */
    bool force;
    /* For REQUEST_STATUS. It is parsed, but request_format does not write it. */
    struct request_report report;
    struct request_source source; /* For REQUEST_SOURCE_STATUS. */
    struct request_end end; /* For REQUEST_PROGRAM_ENDED. */

    void *document; /* The parsed json-c object, from which the strings above are borrowed. */
    uint8_t secret[REQUEST_SECRET_BYTES]; /* holds the bytes of `key` if it is a cluster key */
};

/* Returns the command's name in JSON, or NULL for a value after the last command. */
const char *request_name(enum request_command command);

/* Returns the state's name in JSON, or NULL for a value after the last state. */
const char *request_source_state_name(enum request_source_state state);

/* Appends a node id to `nodes`. Returns ERR_INVALID if the text is not an id, if the id is already
 * listed, or if the list is full. */
int request_add_node(struct request *r, struct bytes text, struct error *err);

/* Parses a node id, or returns ERR_INVALID. */
int request_read_node(struct bytes text, uint64_t *id, struct error *err);

/* Parses the index of a partition, or returns ERR_INVALID. */
int request_read_partition(struct bytes text, uint32_t *partition, struct error *err);

/* Encodes the request as JSON, which the caller frees. Returns NULL if there is no memory. */
char *request_format(const struct request *r);

/* Returns the part of the input that an error message quotes. */
struct bytes request_excerpt(struct bytes text);
