#define _GNU_SOURCE

#include "recovery.h"

#include <err.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft.h>

#include "snapshots.h"

enum {
    FAREWELL_MS = 10000, /* A peer that has its result waits this long for the others. */
    RETRY_US = 100000
};

/* A batch is one record, in which each row ends with a zero byte. */
struct batch {
    uint64_t epoch;
    char rows[BATCH_BYTES];
};

static struct weft_peers *peers;
static size_t node_count;
static uint64_t nodes[PEERS_MAX];
static struct batch batches[PEERS_MAX];
static size_t batch_sizes[PEERS_MAX];

static uint64_t epoch;
static size_t barrier_count; /* The barriers that have arrived in this round. */
static struct agreement arrived;

/* --- failures --- */

/* The other peers exit when all have their results. A peer that has missed that must not hang. */
static void set_timeout(void)
{
    weft_peers_set_timeout(peers, snapshots_have_result() ? FAREWELL_MS : -1);
}

static void require_ok(int result)
{
    if (result == WEFT_AGAIN && snapshots_have_result()) {
        errx(0, "this peer has its result, and the others have gone");
    }
    if (result != WEFT_OK) {
        errx(1, "%s", weft_peers_error(peers));
    }
}

static void await_peers(uint64_t *found)
{
    size_t count;

    require_ok(weft_peers_list(peers, node_count, found, node_count, &count));
}

/* `announcer` is the peer whose barrier belongs to the new epoch, and which stays paused, or 0. */
static void begin_epoch(uint64_t number, uint64_t announcer)
{
    epoch = number;
    snapshots_write_epoch(epoch);
    barrier_count = 0;
    for (size_t i = 0; i < node_count; i++) {
        batch_sizes[i] = 0;
        if (nodes[i] != announcer) {
            weft_peers_resume(peers, nodes[i]);
        }
    }
}

static bool check_send(int result)
{
    uint64_t found[PEERS_MAX];

    if (result == WEFT_OK) {
        return true;
    }
    if (result == WEFT_ERROR && errno != ENOENT) {
        require_ok(result);
    }
    warnx("%s", weft_peers_error(peers));
    usleep(RETRY_US); /* Sends to a peer that is listed but unreachable fail at once. */
    await_peers(found);
    begin_epoch(epoch + 1, 0);
    return false;
}

/* --- receiving --- */

/* Another set of nodes would divide the keys differently. */
static size_t index_of(uint64_t node)
{
    for (size_t i = 0; i < node_count; i++) {
        if (nodes[i] == node) {
            return i;
        }
    }
    errx(1, "node %" PRIu64 " is not one of this job's peers", node);
}

static void on_batch(struct weft_record batch)
{
    if (batch.size < sizeof(epoch) || memcmp(batch.data, &epoch, sizeof(epoch)) != 0) {
        return;
    }
    for (size_t at = sizeof(epoch); at < batch.size; at += strlen(batch.data + at) + 1) {
        query_add(batch.data + at);
    }
}

static bool on_barrier(uint64_t from, struct weft_barrier barrier)
{
    bool is_new_epoch = barrier.epoch > epoch;

    if (barrier.epoch < epoch) {
        weft_peers_resume(peers, from);
        return true;
    }
    if (is_new_epoch) {
        begin_epoch(barrier.epoch, from);
    }
    if (barrier_count++ == 0) {
        arrived = (struct agreement){barrier.checkpoint, barrier.flags};
    }
    /* A peer that has just started can meet others that are in the middle of the same epoch. */
    if ((barrier.flags == ROLLBACK) != (arrived.flags == ROLLBACK)) {
        begin_epoch(epoch + 1, 0);
        return false;
    }
    if (barrier.checkpoint < arrived.lowest_snapshot) {
        arrived.lowest_snapshot = barrier.checkpoint;
    }
    arrived.flags |= barrier.flags;
    return !is_new_epoch;
}

static bool on_message(const struct weft_message *message)
{
    switch (message->kind) {
    case WEFT_MESSAGE_RECORD:
        on_batch(message->record);
        return true;
    case WEFT_MESSAGE_BARRIER:
        (void)index_of(message->from);
        return on_barrier(message->from, message->barrier);
    case WEFT_MESSAGE_LEFT:
        return true; /* That peer may have finished. If it has crashed, it will join again. */
    case WEFT_MESSAGE_JOINED:
    case WEFT_MESSAGE_LOST:
    case WEFT_MESSAGE_RESET:
        break;
    }
    begin_epoch(epoch + 1, 0);
    return false;
}

static bool receive_what_has_arrived(void)
{
    struct weft_message message;
    size_t count;

    do {
        require_ok(weft_peers_drain(peers, &message, 1, &count));
    } while (count > 0 && on_message(&message));
    return count == 0;
}

/* --- sending --- */

static bool send_batch(size_t i)
{
    size_t size = sizeof(epoch) + batch_sizes[i];

    if (batch_sizes[i] == 0) {
        return true;
    }
    batches[i].epoch = epoch;
    batch_sizes[i] = 0;
    return check_send(weft_peers_send_to(peers, nodes[i], &batches[i], size)) &&
           receive_what_has_arrived();
}

bool recovery_send(const char *row, struct key key)
{
    size_t i = index_of(weft_peers_owner(nodes, node_count, key.data, key.size));
    size_t size = strlen(row) + 1;

    if (batch_sizes[i] + size > BATCH_BYTES && !send_batch(i)) {
        return false;
    }
    memcpy(batches[i].rows + batch_sizes[i], row, size);
    batch_sizes[i] += size;
    return true;
}

bool recovery_align(uint64_t snapshot, uint64_t flags, struct agreement *agreement)
{
    const struct weft_barrier barrier = {snapshot, epoch, flags};
    struct weft_message message;

    set_timeout();
    for (size_t i = 0; i < node_count; i++) {
        if (!send_batch(i)) {
            return false;
        }
    }
    if (!check_send(weft_peers_fan_out_barrier(peers, nodes, node_count, &barrier, NULL))) {
        return false;
    }
    while (barrier_count < node_count) {
        require_ok(weft_peers_recv(peers, &message));
        if (!on_message(&message)) {
            return false;
        }
    }
    *agreement = arrived;
    barrier_count = 0;
    weft_peers_resume(peers, 0); /* The state stays as it is until this peer receives again. */
    weft_peers_set_timeout(peers, -1);
    return true;
}

/* --- starting and stopping --- */

void recovery_open(size_t peer_count)
{
    char text[(PEERS_MAX + 1) * sizeof(" 18446744073709551615")];
    uint64_t self;
    int size;

    node_count = peer_count;
    peers = weft_peers_open_with(
            NULL, "groupby", WEFT_PEERS_ALIGN | WEFT_PEERS_WATCH | WEFT_PEERS_PACE);
    set_timeout();
    await_peers(nodes);
    require_ok(weft_peers_id(peers, &self));
    size = sprintf(text, "%" PRIu64 ":", self);
    for (size_t i = 0; i < node_count; i++) {
        size += sprintf(text + size, " %" PRIu64, nodes[i]);
    }
    snapshots_claim("peers", text);
    begin_epoch(snapshots_read_epoch() + 1, 0);
}

/* The flush delivers the last barrier. Its failure cannot affect the results any more. */
void recovery_close(void)
{
    set_timeout();
    if (weft_peers_flush(peers) != WEFT_OK) {
        warnx("%s", weft_peers_error(peers));
    }
    weft_peers_close(peers);
}
