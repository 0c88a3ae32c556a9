/* The transitions of a group, and its failure. */
#include "shuffle/group/group.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/macros.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/window.h"

struct shuffle_group_member *shuffle_group_find_member(const struct shuffle_group *g, uint64_t node)
{
    for (uint32_t i = 0; g->members != NULL && i < g->size; i++) {
        if (g->members[i].channel.node == node) {
            return &g->members[i];
        }
    }
    return NULL;
}

enum shuffle_group_activity shuffle_group_activity(const struct shuffle_group *g)
{
    assert(g->state != SHUFFLE_GROUP_LINGERING);
    if (g->state != SHUFFLE_GROUP_RUNNING) {
        return SHUFFLE_ACTIVITY_JOINING;
    }
    return g->wait.text[0] == '\0' ? SHUFFLE_ACTIVITY_RUNNING : SHUFFLE_ACTIVITY_WAITING;
}

const char *shuffle_group_activity_name(enum shuffle_group_activity activity)
{
    static const char *const names[SHUFFLE_ACTIVITY_COUNT] = {"joining", "running", "waiting"};

    return names[activity];
}

/* ---- joining ---- */

/* Publishes the member's size, ticket and launch, or withdraws them. */
static void publish(struct shuffle_groups *all, const struct shuffle_group *g, bool is_listed)
{
    struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_PUBLISH_GROUP, .stage = bytes_text(g->name)};
    char text[SHUFFLE_GROUP_TEXT_BYTES];

    (void)snprintf(
            text, sizeof(text), "%" PRIu32 " %" PRIu64 " %" PRIu64, g->size, g->ticket, g->launch);
    action.name = bytes_text(is_listed ? text : "");
    shuffle_streams_emit(all->streams, &action);
}

void shuffle_group_take_ticket(struct shuffle_groups *all, struct shuffle_group *g)
{
    const struct shuffle_streams_options *options = &all->streams->options;
    const uint64_t words[] = {options->id, options->generation, prng_u64(&all->prng)};

    g->failed_before = all->failed_count;
    g->ticket = hash_words(words, COUNT_OF(words));
    publish(all, g, true);
}

void shuffle_group_start(struct shuffle_groups *all, struct shuffle_group *g)
{
    uint8_t nodes[SHUFFLE_GROUP_SIZE_MAX * sizeof(uint64_t)];
    struct writer w = writer_of(nodes, sizeof(nodes));

    for (uint32_t i = 0; i < g->size; i++) {
        writer_u64le(&w, g->members[i].channel.node);
    }
    g->state = SHUFFLE_GROUP_RUNNING;
    g->has_started = true;
    g->started_ms = all->streams->now_ms;
    g->wait.text[0] = '\0';
    g->is_due = true;
    publish(all, g, false);
    shuffle_notify(all->streams, g->client, SHUFFLE_TAG_MEMBERS,
            &(struct shuffle_wire_members){g->rank, writer_bytes(&w)});
}

static void warn(struct shuffle_groups *all, const char *text)
{
    const struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_GROUP_WARNING, .text = bytes_text(text)};

    shuffle_streams_emit(all->streams, &action);
}

void shuffle_group_explain(
        struct shuffle_groups *all, struct shuffle_group *g, const struct shuffle_reason *why)
{
    if (why == NULL && g->wait.text[0] != '\0') {
        g->wait.text[0] = '\0';
        shuffle_notify_ready(all->streams, g->client, "");
    } else if (why != NULL && strcmp(why->text, g->wait.text) != 0) {
        g->wait = *why;
        shuffle_notify_waiting(all->streams, g->client, why);
        if (why->code == SHUFFLE_WAIT_GROUP_LAUNCH) {
            warn(all, why->text);
        }
    }
}

/* ---- the end ---- */

static void close_run(struct shuffle_groups *all, struct shuffle_group *g)
{
    for (uint32_t i = 0; g->members != NULL && i < g->size; i++) {
        shuffle_channel_close(all->streams, &g->members[i].channel);
    }
    free(g->members);
    g->members = NULL;
}

void shuffle_group_free(struct shuffle_groups *all, struct shuffle_group *g)
{
    close_run(all, g);
    shuffle_window_unreserve(
            all->streams, all->streams->options.budget, shuffle_group_bytes(g->size, g->window));
    LIST_UNLINK(shuffle_group, &all->first, g, next);
    free(g);
}

/* A long reason may have been truncated in the middle of a character. */
static void trim_partial_character(char *text)
{
    text[bytes_trim_partial_utf8(bytes_text(text)).size] = '\0';
}

const char *shuffle_group_blame(const struct shuffle_group *g, uint32_t rank, const char *what,
        char text[static SHUFFLE_GROUP_TEXT_BYTES])
{
    (void)snprintf(text, SHUFFLE_GROUP_TEXT_BYTES,
            "member %" PRIu32 " (node %" PRIu64 ") of group %s %s", rank,
            g->members[rank].channel.node, g->name, what);
    trim_partial_character(text);
    return text;
}

const struct shuffle_failed_run *shuffle_group_note_failure(
        struct shuffle_groups *all, uint64_t run, bool has_started, const char *text)
{
    struct shuffle_failed_run *failed = &all->failed[all->failed_count++ % SHUFFLE_FAILED_RUNS_MAX];

    failed->run = run;
    failed->has_started = has_started;
    (void)snprintf(failed->text, sizeof(failed->text), "%s", text);
    return failed;
}

void shuffle_group_send_failure(
        struct shuffle_groups *all, uint32_t link, const struct shuffle_failed_run *failed)
{
    size_t size = strlen(failed->text) + (failed->has_started ? 1 : 0);

    if (link != 0) {
        shuffle_send(all->streams, link, SHUFFLE_TAG_GROUP_FAIL,
                &(struct shuffle_wire_group_fail){failed->run, bytes_of(failed->text, size)});
    }
}

/* Every node that learns of a failure passes on the first message, because the node that found it may
 * not reach all members. */
static void announce_failure(struct shuffle_groups *all, struct shuffle_group *g, const char *text)
{
    const struct shuffle_failed_run *failed =
            shuffle_group_note_failure(all, g->run, g->has_started, text);

    for (uint32_t i = 0; i < g->size; i++) {
        shuffle_group_send_failure(all, g->members[i].channel.link, failed);
    }
}

void shuffle_group_report_end(
        struct shuffle_groups *all, const struct shuffle_group *g, bool has_failed)
{
    const struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_GROUP_ENDED,
            .stage = bytes_text(g->name),
            .duration_ms = (uint32_t)MIN(all->streams->now_ms - g->started_ms, UINT32_MAX),
            .has_failed = has_failed};

    shuffle_streams_emit(all->streams, &action);
}

/* The records that are held back are dropped, so the member gets its error ahead of them. */
void shuffle_group_fail_member(struct shuffle_groups *all, struct shuffle_group *g,
        enum shuffle_fail_code code, const char *text)
{
    if (g->state <= SHUFFLE_GROUP_FORMING) {
        publish(all, g, false);
    } else {
        all->failures++;
        shuffle_group_report_end(all, g, true);
        warn(all, text);
    }
    shuffle_notify_fail(all->streams, g->client, 0, code, text);
    shuffle_notify_close(all->streams, g->client);
    shuffle_group_free(all, g);
}

/* Ends the run, and tells all other members why. If no member has started, the group waits again.
 * Otherwise it is freed, and false is returned. */
static bool abort_run(struct shuffle_groups *all, struct shuffle_group *g, const char *text)
{
    announce_failure(all, g, text);
    if (g->has_started) {
        shuffle_group_fail_member(all, g, SHUFFLE_FAIL_NODE_LOST, text);
        return false;
    }
    close_run(all, g);
    g->state = SHUFFLE_GROUP_WAITING;
    g->given_up_ms = all->streams->now_ms;
    return true;
}

void shuffle_group_fail_own(struct shuffle_groups *all, struct shuffle_group *g, const char *what)
{
    char text[SHUFFLE_GROUP_TEXT_BYTES];

    if (g->state == SHUFFLE_GROUP_WAITING) {
        (void)snprintf(text, sizeof(text), "this member of group %s %s", g->name, what);
        trim_partial_character(text);
    } else {
        announce_failure(all, g, shuffle_group_blame(g, g->rank, what, text));
    }
    shuffle_group_fail_member(
            all, g, all->is_draining ? SHUFFLE_FAIL_DRAINING : SHUFFLE_FAIL_NODE_LOST, text);
}

/* Rule: the loss of a member fails the group unless that member has reached the final barrier. There
 * it has everything, and has sent everything. It can only be there if the own member is finishing. */
bool shuffle_group_lose(struct shuffle_groups *all, struct shuffle_group *g,
        struct shuffle_group_member *member, const char *text)
{
    bool has_finished = member->channel.in.has_final_mark && g->meet.kind != SHUFFLE_MEET_BARRIER;

    if (!has_finished && g->state != SHUFFLE_GROUP_LINGERING) {
        return abort_run(all, g, text);
    }
    member->is_gone = true;
    shuffle_channel_set_link(all->streams, &member->channel, 0);
    shuffle_channel_discard_output(&member->channel);
    g->is_due = true;
    return true;
}
