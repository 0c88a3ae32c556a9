#define _GNU_SOURCE
#include "group.h"

#include <err.h>
#include <inttypes.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include "query.h"
#include "util.h"

#define BATCH_BYTES 32768
#define FIRST_REPORT_MS 3000
#define NEXT_REPORT_MS 30000
#define LEAVE_MS 2000

static bool is_running(const struct group *group)
{
    return group->failure[0] == '\0' && !*group->is_stopping;
}

/* Returns the rank that the node has, or would have as a member. */
static size_t rank_of(const struct group *group, uint64_t node)
{
    size_t rank = 0;

    while (rank < group->size && group->members[rank] < node) {
        rank++;
    }
    return rank;
}

static bool is_member(const struct group *group, uint64_t node)
{
    size_t rank = rank_of(group, node);

    return rank < group->size && group->members[rank] == node;
}

size_t group_rank(const struct group *group)
{
    return rank_of(group, group->self);
}

/* Every copy reads the whole snapshot, so it does not matter how many keys change their owner. */
size_t group_owner(const struct group *group, const struct row *row)
{
    return (uint32_t)(hash_number(query_key(row)) >> 32) % (uint32_t)group->size;
}

static bool should_report_wait(struct group *group)
{
    if (now_ms() < group->report_at_ms) {
        return false;
    }
    group->report_at_ms = now_ms() + NEXT_REPORT_MS;
    return true;
}

/* Resumes the members one by one, because the sender of an invitation must stay paused. */
static void release_barrier(struct group *group)
{
    for (size_t rank = 0; rank < group->size; rank++) {
        if (group->has_arrived[rank]) {
            weft_peers_resume(group->peers, group->members[rank]);
            group->has_arrived[rank] = false;
        }
    }
    group->minimum = UINT64_MAX;
}

void group_abandon(struct group *group, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(group->failure, sizeof(group->failure), format, arguments);
    va_end(arguments);
    release_barrier(group);
}

static void on_joined(struct group *group, uint64_t node)
{
    size_t rank = rank_of(group, node);
    uint64_t *place = &group->members[rank];

    if (group->size == MEMBERS_MAX) {
        errx(1, "a job can have at most %d copies", MEMBERS_MAX);
    }
    group_abandon(group, "the copy on node %" PRIu64 " joined", node);
    if (!is_member(group, node)) {
        memmove(place + 1, place, (group->size - rank) * sizeof(*place));
        *place = node;
        group->size++;
    }
}

static void on_left(struct group *group, uint64_t node)
{
    size_t rank = rank_of(group, node);
    uint64_t *place = &group->members[rank];

    if (is_member(group, node)) {
        group_abandon(group, "the copy on node %" PRIu64 " left", node);
        group->size--;
        memmove(place, place + 1, (group->size - rank) * sizeof(*place));
    }
}

static void on_barrier(struct group *group, const struct weft_message *message)
{
    const struct weft_barrier *barrier = &message->barrier;
    uint64_t node = message->from;

    if (barrier->epoch > group->highest_epoch) {
        group->highest_epoch = barrier->epoch;
    }
    if (!is_member(group, node) || barrier->epoch < group->epoch) {
        weft_peers_resume(group->peers, node);
        return;
    }
    if (barrier->epoch > group->epoch) {
        group->invitation = *message;
        group_abandon(group, "node %" PRIu64 " began a new attempt", node);
        return;
    }
    group->has_arrived[rank_of(group, node)] = true;
    if (barrier->flags != group->view) {
        group_abandon(group, "node %" PRIu64 " sees other members or another snapshot", node);
        usleep(TICK_MS * 1000); /* The lists of members need time to converge. */
    } else if (barrier->checkpoint < group->minimum) {
        group->minimum = barrier->checkpoint;
    }
}

/* Handles one message. Returns false if none has arrived within a tick. */
static bool receive(struct group *group)
{
    struct weft_message message;
    int result = weft_peers_recv(group->peers, &message);

    if (result == WEFT_AGAIN || *group->is_stopping) {
        return false;
    }
    if (result != WEFT_OK) {
        errx(1, "%s", weft_peers_error(group->peers));
    }
    switch (message.kind) {
    case WEFT_MESSAGE_RECORD:
        if (is_member(group, message.from)) {
            table_add_all(
                    &group->inbox, message.record.data, message.record.size / query_info.row_size);
        }
        break;
    case WEFT_MESSAGE_BARRIER:
        on_barrier(group, &message);
        break;
    case WEFT_MESSAGE_LOST:
    case WEFT_MESSAGE_RESET:
        /* These can follow long after a node has left, and need no second rollback then. */
        if (is_member(group, message.from)) {
            group_abandon(group, "a stream of node %" PRIu64 " broke", message.from);
        }
        break;
    case WEFT_MESSAGE_JOINED:
        on_joined(group, message.from);
        break;
    case WEFT_MESSAGE_LEFT:
        on_left(group, message.from);
        break;
    }
    return true;
}

/* Handles the result of a send, and returns whether it has succeeded. */
static bool check_send(struct group *group, uint64_t node, int result)
{
    char reason[sizeof(group->failure)];

    if (result == WEFT_OK) {
        return true;
    }
    weft_peers_copy_error(group->peers, reason, sizeof(reason));
    if (should_report_wait(group)) {
        warnx("waiting to send to node %" PRIu64 ": %s", node, reason);
    }
    while (is_running(group) && receive(group)) {
        /* Only a copy that keeps receiving can notice that the node has left. */
    }
    if (result == WEFT_ERROR && is_running(group)) {
        group_abandon(group, "%s", reason);
    }
    return false;
}

static void send_outbox(struct group *group, size_t rank)
{
    struct table *outbox = &group->outboxes[rank];
    uint64_t node = group->members[rank];
    size_t size = outbox->count * query_info.row_size;

    while (is_running(group) && outbox->count > 0) {
        if (check_send(group, node, weft_peers_send_to(group->peers, node, outbox->rows, size))) {
            table_truncate(outbox);
        }
    }
}

void group_send(struct group *group, const struct row *row)
{
    if (!is_running(group)) {
        return;
    }
    size_t rank = group_owner(group, row);

    table_add(&group->outboxes[rank], row);
    if (group->outboxes[rank].count * query_info.row_size >= BATCH_BYTES) {
        send_outbox(group, rank);
    }
}

static void discard_rows(struct group *group)
{
    table_clear(&group->inbox);
    for (size_t rank = 0; rank < MEMBERS_MAX; rank++) {
        table_clear(&group->outboxes[rank]);
    }
}

static void send_barrier(struct group *group, uint64_t node, uint64_t value)
{
    struct weft_barrier barrier = {
            .checkpoint = value, .epoch = group->epoch, .flags = group->view};

    while (is_running(group)) {
        int result = weft_peers_fan_out_barrier(group->peers, &node, 1, &barrier, NULL);

        if (check_send(group, node, result)) {
            return;
        }
    }
}

bool group_align(struct group *group, uint64_t *value)
{
    for (size_t rank = 0; rank < group->size; rank++) {
        send_outbox(group, rank);
        send_barrier(group, group->members[rank], *value);
    }
    for (size_t rank = 0; rank < group->size; rank++) {
        while (is_running(group) && !group->has_arrived[rank]) {
            if (!receive(group) && should_report_wait(group)) {
                warnx("waiting for a barrier from node %" PRIu64, group->members[rank]);
            }
        }
    }
    if (!is_running(group)) {
        return false;
    }
    *value = group->minimum;
    group->report_at_ms = now_ms() + FIRST_REPORT_MS;
    release_barrier(group);
    return true;
}

bool group_greet(struct group *group, uint64_t snapshot_hash, uint64_t *attempt)
{
    group->failure[0] = '\0';
    group->view = hash_bytes(snapshot_hash, group->members, group->size * sizeof(uint64_t));
    if (group->invitation.from != 0) {
        group->epoch = group->invitation.barrier.epoch;
        on_barrier(group, &group->invitation);
        group->invitation.from = 0;
    } else {
        group->epoch = ++group->highest_epoch;
    }
    while (is_running(group) && !is_member(group, group->self)) {
        if (!receive(group) && should_report_wait(group)) {
            warnx("waiting for the local node to list this copy as a peer");
        }
    }
    *attempt = random_id();
    bool has_agreed = group_align(group, attempt);

    if (group->failure[0] != '\0' && should_report_wait(group)) {
        warnx("waiting for the copies to agree: %s", group->failure);
    }
    discard_rows(group); /* Rows that precede a greeting belong to an abandoned attempt. */
    return has_agreed;
}

static void await_node(struct group *group)
{
    struct weft_node *node = weft_node_open(NULL);
    int result;

    weft_node_set_timeout(node, FIRST_REPORT_MS);
    while ((result = weft_node_wait(node)) == WEFT_AGAIN) {
        if (should_report_wait(group)) {
            warnx("waiting for the local node: %s", weft_node_error(node));
        }
    }
    if (result != WEFT_OK) {
        errx(1, "%s", weft_node_error(node));
    }
    weft_node_close(node);
}

void group_open(struct group *group, uint64_t job_id, const volatile sig_atomic_t *is_stopping)
{
    char stage[32];

    *group = (struct group){.is_stopping = is_stopping, .minimum = UINT64_MAX};
    await_node(group);

    /* A copy with the wrong store gets another stage, so it cannot stall this job. */
    snprintf(stage, sizeof(stage), "auctions-%016" PRIx64, job_id);
    group->peers = weft_peers_open_with(NULL, stage, WEFT_PEERS_ALIGN | WEFT_PEERS_WATCH);
    if (weft_peers_id(group->peers, &group->self) != WEFT_OK) {
        errx(1, "%s", weft_peers_error(group->peers));
    }
    weft_peers_set_timeout(group->peers, TICK_MS);
    group->report_at_ms = now_ms() + FIRST_REPORT_MS;
}

/* The results do not depend on an orderly leave. It only keeps Weft from reporting a crash. */
void group_close(struct group *group)
{
    struct weft_message message;

    weft_peers_set_timeout(group->peers, LEAVE_MS);
    int result = weft_peers_leave(group->peers);

    while (result == WEFT_OK) {
        weft_peers_resume(group->peers, 0);
        result = weft_peers_recv(group->peers, &message);
    }
    if (weft_peers_flush(group->peers) == WEFT_AGAIN) {
        warnx("%s", weft_peers_error(group->peers));
    }
    weft_peers_close(group->peers);
    discard_rows(group);
}
