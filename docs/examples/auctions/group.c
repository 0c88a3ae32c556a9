#define _GNU_SOURCE
#include "group.h"

#include <err.h>
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "util.h"

#define BATCH_BYTES 32768
#define FIRST_REPORT_MS 3000
#define NEXT_REPORT_MS 30000
#define LEAVE_MS 2000

static void append(struct buffer *buffer, const void *data, size_t size)
{
    if (buffer->size + size > buffer->capacity) {
        buffer->capacity = 2 * (buffer->size + size);
        buffer->data = resize(buffer->data, buffer->capacity, 1);
    }
    memcpy(buffer->data + buffer->size, data, size);
    buffer->size += size;
}

/* Returns the rank that the node has in the list, or would have there. */
static size_t rank_in(const struct node_list *list, uint64_t node)
{
    size_t rank = 0;

    while (rank < list->count && list->ids[rank] < node) {
        rank++;
    }
    return rank;
}

static bool contains(const struct node_list *list, uint64_t node)
{
    size_t rank = rank_in(list, node);

    return rank < list->count && list->ids[rank] == node;
}

size_t group_rank(const struct group *group)
{
    return rank_in(&group->members, group->self);
}

size_t group_owner(const struct group *group, uint64_t key)
{
    return (uint32_t)(hash_number(key) >> 32) % (uint32_t)group->members.count;
}

bool group_is_leaving(const struct group *group)
{
    return *group->stop_requests > 0 || group->has_lost_node;
}

bool group_wants_change(const struct group *group)
{
    return group->present.count > group->members.count || group_is_leaving(group);
}

/* During a greeting, a copy has no work to lose, so the first request to stop is enough. */
static bool is_running(const struct group *group)
{
    return group->failure[0] == '\0' && *group->stop_requests < (group->is_greeting ? 1 : 2);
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
    for (size_t rank = 0; rank < group->members.count; rank++) {
        if (group->has_arrived[rank]) {
            weft_peers_resume(group->peers, group->members.ids[rank]);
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

/* Copies that greet with different lists could wait for each other in a circle, so a greeting
 * begins again after every change of the list. */
static void on_joined(struct group *group, uint64_t node)
{
    struct node_list *list = &group->present;
    size_t rank = rank_in(list, node);

    if (list->count == MEMBERS_MAX) {
        errx(1, "a job can have at most %d copies", MEMBERS_MAX);
    }
    if (!contains(list, node)) {
        memmove(&list->ids[rank + 1], &list->ids[rank], (list->count - rank) * sizeof(node));
        list->ids[rank] = node;
        list->count++;
    }
    if (group->is_greeting) {
        group_abandon(group, "the copy on node %" PRIu64 " joined", node);
    }
}

static void on_left(struct group *group, uint64_t node)
{
    struct node_list *list = &group->present;
    size_t rank = rank_in(list, node);

    if (contains(list, node)) {
        list->count--;
        memmove(&list->ids[rank], &list->ids[rank + 1], (list->count - rank) * sizeof(node));
    }
    if (contains(&group->members, node)) {
        group_abandon(group, "the copy on node %" PRIu64 " left", node);
    }
}

static void on_barrier(struct group *group, const struct weft_message *message)
{
    const struct weft_barrier *barrier = &message->barrier;
    uint64_t node = message->from;

    /* A newcomer's greeting is dropped. Our next greeting has a later epoch than the newcomer's,
     * which makes the newcomer greet again. */
    if (!contains(&group->members, node) || barrier->epoch < group->epoch) {
        group->next_epoch = MAX(group->next_epoch, barrier->epoch + 1);
        weft_peers_resume(group->peers, node);
        return;
    }
    if (barrier->epoch > group->epoch) {
        group->next_epoch = MAX(group->next_epoch, barrier->epoch);
        group->invitation = *message;
        group_abandon(group, "node %" PRIu64 " began a new attempt", node);
        return;
    }
    group->has_arrived[rank_in(&group->members, node)] = true;
    if (barrier->flags != group->view) {
        group_abandon(group, "node %" PRIu64 " sees other members or another snapshot", node);
        usleep(TICK_MS * 1000); /* The lists of members need time to converge. */
        return;
    }
    group->minimum = MIN(group->minimum, barrier->checkpoint);
}

static void on_node_lost(struct group *group)
{
    group->has_lost_node = true;
    group_abandon(group, "%s", weft_peers_error(group->peers));
}

/* Handles one message. Returns false if none has arrived within a tick. */
static bool receive(struct group *group)
{
    struct weft_message message;
    int result = weft_peers_recv(group->peers, &message);

    if (result == WEFT_ERROR) {
        on_node_lost(group);
    }
    if (result != WEFT_OK) {
        return false;
    }
    switch (message.kind) {
    case WEFT_MESSAGE_RECORD:
        if (contains(&group->members, message.from)) {
            append(&group->inbox, message.record.data, message.record.size);
        }
        break;
    case WEFT_MESSAGE_BARRIER:
        on_barrier(group, &message);
        break;
    case WEFT_MESSAGE_LOST:
    case WEFT_MESSAGE_RESET:
        /* These can follow long after a node has left, and need no second rollback then. */
        if (contains(&group->members, message.from)) {
            group_abandon(group, "lost the connection to the copy on node %" PRIu64, message.from);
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
    if (result == WEFT_ERROR && errno == ESHUTDOWN) {
        on_node_lost(group);
        return false;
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
    struct buffer *outbox = &group->outboxes[rank];
    uint64_t node = group->members.ids[rank];

    while (is_running(group) && outbox->size > 0) {
        int result = weft_peers_send_to(group->peers, node, outbox->data, outbox->size);

        if (check_send(group, node, result)) {
            break;
        }
    }
    outbox->size = 0;
}

void group_send_to(struct group *group, size_t rank, const void *data, size_t size)
{
    append(&group->outboxes[rank], data, size);
    if (group->outboxes[rank].size >= BATCH_BYTES) {
        send_outbox(group, rank);
    }
}

/* Weft does not interpret the three numbers of a barrier, so two carry the value and the view. */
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
    const struct node_list *members = &group->members;

    for (size_t rank = 0; rank < members->count; rank++) {
        send_outbox(group, rank);
        send_barrier(group, members->ids[rank], *value);
    }
    for (size_t rank = 0; rank < members->count; rank++) {
        while (is_running(group) && !group->has_arrived[rank]) {
            if (!receive(group) && should_report_wait(group)) {
                warnx("waiting for a barrier from node %" PRIu64, members->ids[rank]);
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

static void discard_data(struct group *group)
{
    free(group->inbox.data);
    group->inbox = (struct buffer){0};
    for (size_t rank = 0; rank < MEMBERS_MAX; rank++) {
        free(group->outboxes[rank].data);
        group->outboxes[rank] = (struct buffer){0};
    }
}

bool group_greet(struct group *group, uint64_t snapshot_hash, uint64_t *attempt)
{
    struct node_list *members = &group->members;

    *members = group->present;
    group->is_greeting = true;
    group->epoch = group->next_epoch++;
    group->view = hash_bytes(snapshot_hash, members->ids, members->count * sizeof(uint64_t));
    group->failure[0] = '\0';
    if (group->invitation.from != 0) {
        on_barrier(group, &group->invitation);
        group->invitation.from = 0;
    }
    while (is_running(group) && !contains(members, group->self)) {
        if (!receive(group) && should_report_wait(group)) {
            warnx("waiting for the local node to list this copy as a peer");
        }
    }
    *attempt = random_id();
    bool has_agreed = group_align(group, attempt);

    if (group->failure[0] != '\0' && should_report_wait(group)) {
        warnx("waiting for the copies to agree: %s", group->failure);
    }
    discard_data(group); /* Data that precedes a greeting belongs to an abandoned attempt. */
    group->is_greeting = false;
    return has_agreed;
}

void group_await_node(void)
{
    struct weft_node *node = weft_node_open(NULL);
    int result;

    weft_node_set_timeout(node, FIRST_REPORT_MS);
    while ((result = weft_node_wait(node)) == WEFT_AGAIN) {
        warnx("waiting for the local node: %s", weft_node_error(node));
        weft_node_set_timeout(node, NEXT_REPORT_MS);
    }
    if (result != WEFT_OK) {
        errx(1, "%s", weft_node_error(node));
    }
    weft_node_close(node);
}

void group_open(struct group *group, const char *stage, const volatile sig_atomic_t *stop_requests)
{
    *group = (struct group){.stop_requests = stop_requests, .minimum = UINT64_MAX};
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
    discard_data(group);
}
