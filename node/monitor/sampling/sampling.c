#include "node/monitor/sampling/sampling.h"

#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/health.h"
#include "node/monitor/stages/gather.h"
#include "node/monitor/sampling/sample_json.h"

enum {
    CHECK_MS = 1000,
};

/* --- choosing the sampler --- */

static bool knows_stage(const struct node *n)
{
    struct shuffle_stage_info stage = {.stage = NULL};

    for (size_t i = 0; i < n->streams.members.count; i++) {
        if (n->streams.members.items[i].facts.sinks_count > 0) {
            return true;
        }
    }
    return shuffle_streams_next_stage(&n->streams, &stage) || n->programs.sinks.count > 0 ||
           n->commit.decided.placements_count > 0 || n->commit.decided.partitions.entries.count > 0;
}

static bool needs_samples(const struct node *n)
{
    return knows_stage(n) && node_live_count(n) < NODE_SAMPLING_MEMBERS_MAX;
}

/* A new candidate waits for one interval, in which it learns of the other new candidates. */
static void update_candidacy(struct node *n)
{
    struct node_sampling *s = &n->sampling;
    bool is_candidate = needs_samples(n) && node_is_healthy(n, NULL);

    if (is_candidate && !s->is_candidate) {
        node_publish(n, NODE_SAMPLING_KEY, "1");
        s->due_ms = n->now_ms + SAMPLE_INTERVAL_MS;
    } else if (!is_candidate && s->is_candidate) {
        node_unpublish(n, NODE_SAMPLING_KEY);
    }
    s->is_candidate = is_candidate;
}

static bool is_sampler(const struct node *n)
{
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        if (m->live && m->active && node_value_of(n, m->id, NODE_SAMPLING_KEY).size > 0 &&
                (m->id < n->options.id || !n->sampling.is_candidate)) {
            return false;
        }
    }
    /* If no node is healthy, perhaps because none can connect to another, each reports its view. */
    return n->sampling.is_candidate || (n->state == NODE_ACTIVE && needs_samples(n));
}

/* --- the events of nodes --- */

/* A node also sees members become live that were there before it, or that have left already. A
 * generation is the Unix time of a node's start. */
static bool is_newcomer(const struct node *n, const struct gossip_member *m)
{
    return !node_member_has_left(m) &&
           (m->was_declared_dead || m->id.generation >= n->options.generation);
}

void node_timeline_note_member(
        struct node *n, const struct gossip_member *m, enum timeline_node_change kind)
{
    struct timeline_node_event event = {.at_ms = (int64_t)n->now_ms, .kind = kind};

    if (!gossip_member_node_id(m, &event.node) || (kind == TIMELINE_JOINED && !is_newcomer(n, m))) {
        return;
    }
    (void)rows_copy_name(node_member_value(m, NODE_NAME_KEY), event.name, sizeof(event.name));
    timeline_add_node_event(n->sampling.timeline, &event);
}

void node_timeline_note_crash(struct node *n, const struct node_program *crash)
{
    struct timeline_node_event event = {
            .at_ms = (int64_t)n->now_ms - (int64_t)node_incident_age_ms(n, crash),
            .kind = TIMELINE_CRASHED,
            .node = crash->node,
            .exit_code = crash->exit_code,
            .signal = crash->signal};

    memcpy(event.name, crash->name, sizeof(event.name));
    memcpy(event.stage, crash->stage, sizeof(event.stage));
    timeline_add_node_event(n->sampling.timeline, &event);
}

/* --- samples --- */

void node_receive_sample(struct node *n, struct bytes text)
{
    struct node_sampling *s = &n->sampling;
    struct sample *sample = sample_read(text, n->now_ms);

    if (sample == NULL) {
        node_count_invalid_control(n);
        return;
    }
    if (s->latest != NULL && sample->taken_ms < s->latest->taken_ms + SAMPLE_INTERVAL_MS / 2) {
        sample_free(sample);
        return;
    }
    timeline_add(s->timeline, s->latest, sample);
    sample_free(s->latest);
    s->latest = sample;
    s->due_ms = MAX(s->due_ms, sample->taken_ms + SAMPLE_INTERVAL_MS);
}

static void distribute(struct node *n, const struct monitor_view *view)
{
    size_t share = NODE_SAMPLING_TOTAL_BYTES / MAX(view->members_count, 1);
    char *text = sample_write(n, view, MIN(share, NODE_QUERY_ANSWER_BYTES));

    for (size_t i = 0; i < view->members_count; i++) {
        if (view->members[i].has_answered) {
            node_send_answer(n, view->members[i].id, NODE_QUERY_SAMPLE, text);
        }
    }
    node_receive_sample(n, bytes_text(text));
    free(text);
}

void node_check_sampling(struct node *n)
{
    struct node_sampling *s = &n->sampling;

    if (n->now_ms < s->check_ms) {
        return;
    }
    s->check_ms = n->now_ms + CHECK_MS;
    update_candidacy(n);
    if (n->now_ms >= s->due_ms && is_sampler(n)) {
        s->due_ms = n->now_ms + SAMPLE_INTERVAL_MS;
        node_gather(n, NODE_GATHER_FOR_SAMPLE, distribute);
    }
}

/* A node that knows of no stage is not woken for the check, which its other timers are enough
 * for. */
uint64_t node_sampling_deadline_ms(const struct node *n)
{
    return n->sampling.is_candidate ? n->sampling.check_ms : UINT64_MAX;
}

void node_sampling_close(struct node *n)
{
    sample_free(n->sampling.latest);
    timeline_free(n->sampling.timeline);
    n->sampling = (struct node_sampling){.latest = NULL};
}
