/* The table of requests. Each row has a request's constant, its name in JSON, its handler in the
 * node, and who may call it.
 *
 * A program that can connect to the local socket may make any request. The last column says whether
 * HTTP clients may too, and which access level of node/http/resource.h they need:
 *
 *   SOCKET_ONLY                   HTTP does not offer the request.
 *   METRICS(path, status)         A client with access to the metrics may GET `path`.
 *   READ(path, status)            A client with read access may GET `path`.
 *   WRITE(method, path, status)   A client with write access may use `method` on `path`.
 *
 * `status` is the HTTP status of a request that fails with exit code 1.
 *
 * The table is a macro so that each layer expands only the columns that it needs. The client
 * library therefore has the names without linking the handlers, which only
 * node/core/requests/request.c expands. */
#pragma once

#define REQUEST_TABLE(X)                                                                           \
    X(REQUEST_MEMBERS, "members", request_members, READ("/v1/members", 500))                       \
    X(REQUEST_MEMBERS_WATCH, "members_watch", node_members_watch, SOCKET_ONLY)                     \
    X(REQUEST_INFO, "info", request_info, READ("/v1/info", 503))                                   \
    X(REQUEST_HEALTH, "health", request_health, SOCKET_ONLY)                                       \
    X(REQUEST_STAGES, "stages", request_report, READ("/v1/stages", 500))                           \
    /* Describes all stages of the cluster, or only `stage`. */                                    \
    X(REQUEST_PIPELINE, "pipeline", node_request_pipeline, READ("/v1/pipeline", 404))              \
    /* Returns the recent rates, backlogs and faults of the stages. */                             \
    X(REQUEST_TIMELINE, "timeline", request_report, READ("/v1/timeline", 500))                     \
    /* The answer is Prometheus text. */                                                           \
    X(REQUEST_METRICS, "metrics", request_report, METRICS("/metrics", 500))                        \
    /* Sends one answer per event, indefinitely. */                                                \
    X(REQUEST_EVENTS, "events", request_events, READ("/v1/events", 503))                           \
    X(REQUEST_LEAVE, "leave", request_leave, WRITE("POST", "/v1/leave", 409))                      \
    X(REQUEST_CHECKPOINTS, "checkpoints", request_report, READ("/v1/checkpoints", 500))            \
    X(REQUEST_BARRIER, "barrier", request_barrier, WRITE("POST", "/v1/checkpoints", 409))          \
    /* Asks for the outcome of `epoch` and `checkpoint`. Epoch 0 asks only for the node's id. */   \
    X(REQUEST_OUTCOME, "outcome", request_outcome, SOCKET_ONLY)                                    \
    /* Asks whether the pipes of `stage`, except that in the directory `value`, passed `epoch`. */ \
    X(REQUEST_HANDOVER, "handover", request_handover, SOCKET_ONLY)                                 \
    /* `value` describes what a program of the stage `key` is doing. */                            \
    X(REQUEST_STATUS, "status", request_status, SOCKET_ONLY)                                       \
    /* The source `name` of `stage` is running, has stopped or has failed. */                      \
    X(REQUEST_SOURCE_STATUS, "source_status", request_source_status, SOCKET_ONLY)                  \
    /* `weft run` and `weft dev` report on the program that they run beside the node. */           \
    X(REQUEST_PROGRAM_STARTED, "program_started", request_program, SOCKET_ONLY)                    \
    X(REQUEST_PROGRAM_ENDED, "program_ended", request_program, SOCKET_ONLY)                        \
    /* Finds the partition and the node that hold a key of `stage`. */                             \
    X(REQUEST_OWNER, "owner", request_owner, SOCKET_ONLY)                                          \
    /* Sets the `address` at which this node connects to `node`. */                                \
    X(REQUEST_REGISTER_PEER, "register_peer", request_register_peer, SOCKET_ONLY)                  \
    /* Fails this node's member of the group `name`, and tells the others the `reason`. */         \
    X(REQUEST_ABORT_GROUP, "abort_group", request_abort_group, SOCKET_ONLY)                        \
    X(REQUEST_KV_GET, "kv_get", node_kv_get, READ("/v1/kv/", 404))                                 \
    X(REQUEST_KV_SET, "kv_set", node_kv_change, WRITE("PUT", "/v1/kv/", 400))                      \
    X(REQUEST_KV_DEL, "kv_del", node_kv_change, WRITE("DELETE", "/v1/kv/", 400))                   \
    X(REQUEST_KV_LS, "kv_ls", node_kv_ls, READ("/v1/kv", 404))                                     \
    X(REQUEST_KV_WATCH, "kv_watch", node_kv_watch, SOCKET_ONLY)                                    \
    X(REQUEST_KEYS, "keys", request_report, SOCKET_ONLY)                                           \
    /* `key` is a cluster key. In the next two requests, it is a fingerprint. */                   \
    X(REQUEST_KEYS_ADD, "keys_add", request_key_order, SOCKET_ONLY)                                \
    X(REQUEST_KEYS_USE, "keys_use", request_key_order, SOCKET_ONLY)                                \
    X(REQUEST_KEYS_REMOVE, "keys_remove", request_key_order, SOCKET_ONLY)                          \
    /* Removes the source `name` of `stage`. */                                                    \
    X(REQUEST_FORGET_SOURCE, "forget_source", node_forget_source, SOCKET_ONLY)                     \
    /* Removes `nodes` from the voters. */                                                         \
    X(REQUEST_FORGET_NODE, "forget_node", node_forget_voters, SOCKET_ONLY)                         \
    /* Accepts the loss of the directory of `partition` of `stage`. */                             \
    X(REQUEST_FORGET_PARTITION, "forget_partition", node_forget_partitions, SOCKET_ONLY)           \
    /* Removes all partitions of `stage`. */                                                       \
    X(REQUEST_FORGET_STAGE, "forget_stage", node_forget_partitions, SOCKET_ONLY)
