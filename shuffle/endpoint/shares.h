/* Hash partitioning of a sink's records between its workers (shuffle/endpoint/workers.h).
 *
 * The upper bits of a key's hash choose a slot, and each slot has a worker. The lower bits have
 * chosen the vnode, and so the node. A worker that joins or leaves moves only the slots that it
 * gets or had. Each worker gets a CSV header as HEADER, and a plain one as a record too.
 *
 * Acks. The sink gets the ack of a span of records when each worker has acked its part.
 *
 * Credit. One worker may own all records of a block, so the sink has the credit of the worker
 * with the least. The slowest worker thus sets the pace of all.
 *
 * Joining. A single worker needs no keys, so a second one waits until the next records have
 * theirs. Then keys move when the sink is at rest:
 *
 *   committing  All delivered records are committed: a key has one worker in an epoch. The sink
 *               delivers nothing between a MARK and its outcome, so that takes one epoch, or two.
 *   plain       All delivered records are acked: those of a key are written in order. The sink
 *               delivers nothing until then.
 *
 * Earlier releases remove the hashes of CSV and JSON keys from plain streams. While a stream
 * may lack them, the first worker has all keys. */
#pragma once

#include "shuffle/endpoint/sink.h"

/* The only worker gets all keys, and owes the acks that the sink waits for. */
void shuffle_shares_begin(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Divides the keys between the first `count` workers. */
void shuffle_shares_assign(struct shuffle_streams *st, struct shuffle_sink *sink, size_t count);

/* True if no record or mark is in flight. */
bool shuffle_shares_are_at_rest(const struct shuffle_sink *sink);

/* Begin of the sink's turn: moves keys if that is due and possible. */
void shuffle_shares_settle(struct shuffle_streams *st, struct shuffle_sink *sink);

/* True while the sink must deliver nothing, so that keys can move. */
bool shuffle_shares_hold(const struct shuffle_sink *sink);

/* Divides the block, which it takes over, and returns the bytes that the workers get. Call it
 * before the records are counted as delivered. */
size_t shuffle_shares_deliver(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_instream *in, struct block *block);

/* Reports to the sink what all workers together have acked and granted. */
void shuffle_shares_grant(struct shuffle_streams *st, struct shuffle_sink *sink);
