/* The table in which a node lists how its peers have ended, and the format of its KV entry.
 * shuffle/peers/ends.h has the rules.
 *
 *     1736418000 c:12 u:13:4711 l:15
 *
 * The first word is the node's *run*, which is its first generation. Unlike the generation, the run
 * stays the same when the node rejoins its cluster. Each other word is a row: a cause, the serial
 * number of a handle's sink, and optionally the only sending node that the row concerns. A reader
 * skips the words that it does not understand. */
#pragma once

#include "base/bytes.h"
#include "base/writer.h"

enum {
    /* The limit lets every program of a node crash at once. A full table drops its oldest row. */
    SHUFFLE_PEER_ENDS_MAX = 1024,
    /* Beyond this many rows, a new row concerns all senders, so that each sink needs only one. */
    SHUFFLE_PEER_ENDS_DETAILED_MAX = 512,
    /* A node that misses a row for this long has long since given up the row's node. */
    SHUFFLE_PEER_END_MS = 2 * 60 * 1000,
};

enum shuffle_peer_end_cause {
    SHUFFLE_PEER_END_NONE = 0,
    SHUFFLE_PEER_END_LEAVING = 'l', /* The handle has left the list, but is still open. */
    SHUFFLE_PEER_END_CRASH = 'c',
    SHUFFLE_PEER_END_UNFINISHED = 'i', /* The program was interrupted, or has given up. */
    SHUFFLE_PEER_END_ABANDONED = 'a',
    SHUFFLE_PEER_END_UNREAD = 'u', /* The program has discarded unread records. */
};

struct shuffle_peer_end {
    enum shuffle_peer_end_cause cause;
    uint64_t serial;
    uint64_t sender; /* 0 stands for all senders. */
    uint64_t added_ms;
};

/* Initialize this with zeros. Its owner frees `items`. */
struct shuffle_peer_ends {
    uint64_t run; /* 0 until the node's first handle attaches. */
    struct shuffle_peer_end *items; /* The oldest row is first. */
    size_t count;
};

/* Adds a row, unless the table already has one for that sink and sender. */
void shuffle_peer_ends_add(struct shuffle_peer_ends *ends, struct shuffle_peer_end row);

/* Removes the rows that are SHUFFLE_PEER_END_MS old. Returns true if there were any. */
bool shuffle_peer_ends_expire(struct shuffle_peer_ends *ends, uint64_t now_ms);

/* These write the run and all rows, and one further row, respectively. */
void shuffle_peer_ends_write(const struct shuffle_peer_ends *ends, struct writer *w);
void shuffle_peer_ends_write_row(const struct shuffle_peer_end *row, struct writer *w);

/* Returns the run in a published table, or 0 if `text` has none. */
uint64_t shuffle_peer_ends_read_run(struct bytes text);

/* Returns the cause in the first row of a published table that concerns this sink and sender. */
enum shuffle_peer_end_cause shuffle_peer_ends_read_cause(
        struct bytes text, uint64_t serial, uint64_t sender);
