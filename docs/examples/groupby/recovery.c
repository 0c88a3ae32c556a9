#define _GNU_SOURCE

#include "recovery.h"

#include <err.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft.h>

#include "hash.h"
#include "snapshots.h"

enum {
    FAREWELL_MS = 10000, /* A peer that has its result waits this long for the others. */
    REPORT_MS = 5000, /* Any other peer keeps waiting, and reports that at this interval. */
    DISCOVERY_MS = 2000, /* Peers that start together see each other within this time. */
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
static void set_timeout(int without_result_ms)
{
    weft_peers_set_timeout(peers, snapshots_have_result() ? FAREWELL_MS : without_result_ms);
}

static void require_ok(int result)
{
    if (result == WEFT_AGAIN && snapshots_result_is_current()) {
        errx(0, "this peer has its result, and the others have gone");
    }
    if (result == WEFT_AGAIN && snapshots_have_result()) {
        errx(1, "a peer is missing, so the earlier result may be outdated; run all peers again");
    }
    if (result != WEFT_OK) {
        errx(1, "%s", weft_peers_error(peers));
    }
}

static bool must_keep_waiting(int result)
{
    if (result == WEFT_AGAIN && !snapshots_have_result()) {
        return true;
    }
    require_ok(result);
    return false;
}

static _Noreturn void fail_with_all_peers(void)
{
    sleep(DISCOVERY_MS / 1000); /* The others must see this peer, so that they fail too. */
    exit(EXIT_FAILURE);
}

/* Another set of nodes would divide the keys differently. */
static size_t index_of(uint64_t node)
{
    size_t index = 0;

    /* The ids are sorted. Counting the lower ones avoids an unpredictable branch for each row. */
    for (size_t i = 0; i < node_count; i++) {
        index += nodes[i] < node;
    }
    if (index == node_count || nodes[index] != node) {
        warnx("node %" PRIu64 " is not one of the %zu nodes with which this job began; "
              "if it replaces a node, give it that node's id, and otherwise check PEERS",
                node, node_count);
        fail_with_all_peers();
    }
    return index;
}

/* Fails if there is a further peer, whose rows would be missing from the totals. */
static int list_peers(size_t wait, uint64_t *found)
{
    size_t count;
    int result = weft_peers_list(peers, wait, found, node_count, &count);

    if (count > node_count) {
        warnx("there are more peers than the %zu of this job, or a node has just been replaced; "
              "check PEERS and the ids of the nodes",
                node_count);
        fail_with_all_peers();
    }
    return result;
}

static void await_peers(uint64_t *found)
{
    set_timeout(REPORT_MS);
    while (must_keep_waiting(list_peers(node_count, found))) {
        warnx("%s", weft_peers_error(peers));
    }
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
    for (size_t i = 0; i < node_count; i++) {
        (void)index_of(found[i]); /* This rejects a replacement that has another id. */
    }
    begin_epoch(epoch + 1, 0);
    return false;
}

/* --- receiving --- */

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
        arrived = (struct agreement){.lowest = UINT64_MAX, .flags = barrier.flags};
    }
    /* A peer that has just started can meet others that are in the middle of the same epoch. */
    if ((barrier.flags == ROLLBACK) != (arrived.flags == ROLLBACK)) {
        begin_epoch(epoch + 1, 0);
        return false;
    }
    if (barrier.checkpoint <= arrived.lowest) {
        arrived.lowest = barrier.checkpoint;
        arrived.lowest_node = from;
    }
    arrived.highest = MAX(arrived.highest, barrier.checkpoint);
    arrived.checksum += hash_number(from, barrier.checkpoint);
    arrived.flags |= barrier.flags;
    return !is_new_epoch;
}

static bool on_message(const struct weft_message *message)
{
    (void)index_of(message->from); /* This rejects a peer that is not part of the job. */
    switch (message->kind) {
    case WEFT_MESSAGE_RECORD:
        on_batch(message->record);
        return true;
    case WEFT_MESSAGE_BARRIER:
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

static bool receive_next(void)
{
    struct weft_message message;

    set_timeout(REPORT_MS);
    while (must_keep_waiting(weft_peers_recv(peers, &message))) {
        warnx("waiting for %zu of the %zu peers; restart any that have exited",
                node_count - barrier_count, node_count);
    }
    return on_message(&message);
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

bool recovery_align(uint64_t value, uint64_t flags, struct agreement *agreement)
{
    const struct weft_barrier barrier = {value, epoch, flags};

    set_timeout(-1);
    for (size_t i = 0; i < node_count; i++) {
        if (!send_batch(i)) {
            return false;
        }
    }
    if (!check_send(weft_peers_fan_out_barrier(peers, nodes, node_count, &barrier, NULL))) {
        return false;
    }
    while (barrier_count < node_count) {
        if (!receive_next()) {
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

static size_t count_live_nodes(void)
{
    struct weft_node *node = weft_node_open(NULL);
    struct weft_member member;
    size_t count = 0;

    if (weft_node_list_members(node, 0) != WEFT_OK) {
        errx(1, "%s", weft_node_error(node));
    }
    while (weft_node_next_member(node, &member) == WEFT_OK) {
        if (member.is_live && member.node != 0) {
            count++;
        }
    }
    weft_node_close(node);
    return count;
}

/* If PEERS is too low, a short job could finish before the remaining peers have appeared. */
static void look_for_extra_peers(void)
{
    uint64_t found[PEERS_MAX];

    if (count_live_nodes() > node_count) {
        weft_peers_set_timeout(peers, DISCOVERY_MS);
        (void)list_peers(node_count + 1, found);
    }
}

void recovery_open(size_t peer_count)
{
    uint64_t self;

    node_count = peer_count;
    peers = weft_peers_open_with(
            NULL, "groupby", WEFT_PEERS_ALIGN | WEFT_PEERS_WATCH | WEFT_PEERS_PACE);
    await_peers(nodes);
    require_ok(weft_peers_id(peers, &self));
    look_for_extra_peers();
    snapshots_claim("peers",
            hash_number(hash_bytes(0, (const char *)nodes, node_count * sizeof(*nodes)), self));
    begin_epoch(snapshots_read_epoch() + 1, 0);
}

/* The flush delivers the last barrier. Its errors are harmless, because they concern peers that
 * have already finished, or losses that a rollback has repaired. */
void recovery_close(void)
{
    weft_peers_set_timeout(peers, FAREWELL_MS);
    if (weft_peers_flush(peers) == WEFT_AGAIN) {
        warnx("a peer has not confirmed the end of the job");
    }
    weft_peers_close(peers);
}
