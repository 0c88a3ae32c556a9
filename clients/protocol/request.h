/* Requests of local programs: the JSON in a CALL frame (docs/requests.md). A field that is
 * absent is empty, 0 or false. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum {
    REQUEST_KEYS_MAX = 64, /* The most rows that the answer to `keys` can have. */
    REQUEST_NODES_MAX = 5, /* The most node ids that a request can list. */
};

enum request_command {
    REQUEST_MEMBERS,
    REQUEST_INFO,
    REQUEST_HEALTH,
    REQUEST_STAGES,
    REQUEST_METRICS, /* the answer is Prometheus text */
    REQUEST_EVENTS, /* one answer per event, indefinitely */
    REQUEST_LEAVE,
    REQUEST_BARRIER,
    REQUEST_CHECKPOINTS,
    /* Asks for the outcome of `epoch` and `checkpoint`. Epoch 0 asks only for the node's id. */
    REQUEST_OUTCOME,
    REQUEST_KV_GET,
    REQUEST_KV_SET,
    REQUEST_KV_DEL,
    REQUEST_KV_LS,
    REQUEST_KV_WATCH,
    REQUEST_KEYS,
    REQUEST_KEYS_ADD, /* `key` is a cluster key; for USE and REMOVE it is a fingerprint */
    REQUEST_KEYS_USE,
    REQUEST_KEYS_REMOVE,
    REQUEST_STATUS, /* `value` describes what a program of the stage `key` is doing */
    REQUEST_FORGET_SOURCE, /* removes the source `name` of `stage` */
    REQUEST_FORGET_NODE, /* removes `nodes` from the voters */
    REQUEST_FORGET_PARTITION, /* accepts the loss of the directory of `partition` of `stage` */
    REQUEST_FORGET_STAGE, /* removes all partitions of `stage` */
    REQUEST_OWNER, /* finds the partition and the node that hold a key of `stage` */
    REQUEST_PIPELINE, /* describes all stages of the cluster, or only `stage` */
};

enum {
    REQUEST_SECRET_BYTES = 256, /* room for a cluster key and a comment */
};

/* The value of a number that a report leaves out. */
#define REQUEST_UNKNOWN UINT64_MAX

/* The numbers in a sink's report. Each may be REQUEST_UNKNOWN. */
struct request_progress {
    uint64_t partition;
    uint64_t partitions;
    uint64_t records; /* Records that the process has committed since it started. */
    uint64_t batches; /* Committed batches that the program has not finished. */
    uint64_t bytes; /* The size of those batches. */
    uint64_t oldest_ms; /* The age of the oldest of those batches. */
    uint64_t error_ms; /* The time since the first failure of the current series. */
    uint64_t failures; /* Failures since the process started. */
};

/* The optional fields of REQUEST_STATUS, with which a sink reports its backlog and its errors.
 * They are parsed, but request_format does not write them. */
struct request_report {
    struct bytes directory; /* Empty if the request contains no report. */
    struct bytes kind;
    struct bytes to; /* The stage to which a pipe sends. */
    struct bytes error; /* Empty unless the program is failing. */
    struct request_progress progress;
    uint64_t worker; /* Distinguishes sinks that share a directory. It may be REQUEST_UNKNOWN. */
    uint64_t status_ms; /* The age of the request's `value`, or REQUEST_UNKNOWN. */
    /* How many of `failures` were in earlier reports of this process, or REQUEST_UNKNOWN. */
    uint64_t reported_failures;
    bool is_disk_error;
    bool is_final; /* The job has ended, so the report can be dropped. */
};

struct request {
    enum request_command command;
    struct bytes key;
    struct bytes value;
    struct bytes prefix;
    struct bytes stage;
    struct bytes name;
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
    bool force;
    struct request_report report;

    void *document; /* The parsed json-c object, from which the strings above are borrowed. */
    uint8_t secret[REQUEST_SECRET_BYTES]; /* holds the bytes of `key` if it is a cluster key */
};

/* Returns the command's name in JSON, or NULL for a value after the last command. */
const char *request_name(enum request_command command);

/* Appends a node id to `nodes`. Returns ERR_INVALID if the text is not an id, if the id is already
 * listed, or if the list is full. */
int request_add_node(struct request *r, struct bytes text, struct error *err);

/* Parses a node id, or returns ERR_INVALID. */
int request_read_node(struct bytes text, uint64_t *id, struct error *err);

/* Parses the index of a partition, or returns ERR_INVALID. */
int request_read_partition(struct bytes text, uint32_t *partition, struct error *err);

/* Encodes the request as JSON, which the caller frees. Returns NULL if there is no memory. */
char *request_format(const struct request *r);
