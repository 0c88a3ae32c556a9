/* The streams of one node, without sockets. The other nodes and the local programs are
 * played here: they accept each stream, and ack records as soon as they get them. */
#pragma once

#include "shuffle/streams.h"

enum {
    GROWTH_SELF = 1, /* the node's id */
    GROWTH_CLIENTS_MAX = 4096,
};

struct growth_node {
    struct budget budget;
    struct block_pool blocks;
    struct shuffle_streams st;
    bool is_slow; /* neither peers nor local sinks ack */
    uint64_t delivered_records; /* to local sinks */
    uint64_t sent_records; /* to peers, repeated ones too */
    bool is_written; /* the latest checkpoint */
    struct growth_client {
        bool is_sink;
        uint8_t format;
        uint64_t records; /* that it sent or got */
        uint64_t bytes; /* that it got */
    } clients[GROWTH_CLIENTS_MAX];
};

struct growth_node *growth_node_new(void);
void growth_node_free(struct growth_node *n);

/* Plays the other side until nothing is left to do. */
void growth_node_settle(struct growth_node *n);

/* Lets another node know of its sink of a stage, or of none, and connects to it. */
void growth_node_meet(struct growth_node *n, uint64_t id, const char *stage);

/* Programs attach; their numbers are less than GROWTH_CLIENTS_MAX. The stage `laminar`
 * has the format of LaminarDB. */
void growth_node_attach_source(
        struct growth_node *n, uint32_t client, const char *stage, uint32_t sinks);
void growth_node_attach_sink(struct growth_node *n, uint32_t client, const char *stage);

/* A frame from a peer, on the link that it made. */
void growth_node_receive(
        struct growth_node *n, uint64_t peer, uint32_t link, uint8_t tag, const void *frame);

/* A source sends one record of this size, header included, with a key of its own. */
void growth_node_send(struct growth_node *n, uint32_t client, size_t bytes);

/* A sink acks records, and may get so many bytes more. */
void growth_node_ack(
        struct growth_node *n, uint32_t client, uint64_t records, uint64_t credit_bytes);
