/* Requests of local programs: the JSON in a CALL frame (docs/reference/requests.md). A field that
 * is absent is empty, 0 or false. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "node/api/request_report.h"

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
    REQUEST_TIMELINE, /* returns the recent rates, backlogs and faults of the stages */
    REQUEST_SOURCE_STATUS, /* the source `name` of `stage` is running, has stopped or has failed */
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
    /* For REQUEST_STATUS. It is parsed, but request_format does not write it. */
    struct request_report report;
    struct request_source source; /* For REQUEST_SOURCE_STATUS. */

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
