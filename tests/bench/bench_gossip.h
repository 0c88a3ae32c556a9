/* Gossip cores for benches: nodes that know many members, taught by datagrams
 * as a real one would be, and whole exchanges between two of them. */
#pragma once

#include "gossip/kv.h"

enum {
    BENCH_GOSSIP_LESSON_MAX = 100, /* members in one lesson */
    BENCH_GOSSIP_NAME_BYTES = 32,
    BENCH_GOSSIP_KEYS = 3, /* of each member */
    BENCH_GOSSIP_VALUE_BYTES = 32,
};

/* What writes the lessons. */
struct bench_teacher {
    struct gossip_encoder encoder;
    uint8_t datagram[GOSSIP_DATAGRAM_BYTES];
};

void bench_teacher_init(struct bench_teacher *t);
void bench_teacher_close(struct bench_teacher *t);

struct gossip *bench_gossip_new(size_t number, size_t members_max);
void bench_gossip_free(struct gossip *g);

/* The address of a node, and the number of the node at an address. */
struct addr bench_gossip_addr(size_t number);
size_t bench_gossip_number(const struct addr *addr);

/* Writes this node's keys, as lessons from version 0 tell them. */
void bench_gossip_publish(struct gossip *g);

/* Hands the teacher's present datagram to the core. */
void bench_gossip_deliver(struct bench_teacher *t, struct gossip *g);

/* Actions that are of no interest. */
void bench_gossip_drop_actions(struct gossip *g);

/* Members `first` and up, `count` of them, with a heartbeat and their keys, at
 * versions from `from` + 1 on. Asserts that the core knows them then. */
void bench_gossip_teach(struct bench_teacher *t, struct gossip *g, size_t first, size_t count,
        uint64_t heartbeat, uint64_t from);

/* Whether the core has all keys of these members, up to this version. */
bool bench_gossip_knows(const struct gossip *g, size_t first, size_t count, uint64_t version);

/* Syn, SynAck and Ack between the two; the bytes of all datagrams. */
size_t bench_gossip_exchange(struct gossip *a, struct gossip *b);
