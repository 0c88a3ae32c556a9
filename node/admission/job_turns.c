#include "node/admission/job_turns.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/core/cluster/member_view.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/sources_sinks/sink.h"

/* The epoch in the bid of a sink that has not been placed. Any other bid is earlier. */
#define EPOCH_UNPLACED UINT64_MAX

enum {
    VALUE_BYTES = 2 * sizeof("18446744073709551615") + SHUFFLE_JOB_TITLE_BYTES,
};

struct bid {
    uint64_t node; /* 0 if there is no bid. */
    uint64_t epoch;
    uint64_t hash;
    struct bytes title;
};

/* --- bids --- */

static struct bid own_bid(const struct node *n, const struct shuffle_job *job)
{
    return (struct bid){.node = n->options.id,
            .epoch = job->first_epoch != 0 ? job->first_epoch : EPOCH_UNPLACED,
            .hash = job->list_hash,
            .title = bytes_text(job->title)};
}

static bool is_title(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < ' ' || text.data[i] > '~') {
            return false;
        }
    }
    return text.size > 0 && text.size < SHUFFLE_JOB_TITLE_BYTES;
}

static bool decode_bid(struct bytes value, struct bid *bid)
{
    if (value.size == 0 || !bytes_to_u64(bytes_cut(&value, ' '), &bid->epoch) ||
            !bytes_to_u64(bytes_cut(&value, ' '), &bid->hash)) {
        return false;
    }
    bid->title = value;
    return is_title(value);
}

static bool precedes(const struct bid *a, const struct bid *b)
{
    return a->epoch < b->epoch || (a->epoch == b->epoch && a->hash < b->hash);
}

/* Returns the bid that has the turn. */
static struct bid find_best_bid(const struct node *n, struct bytes name)
{
    const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, name);
    struct bid best = {.node = 0};
    char key[NODE_STAGE_KEY_BYTES];

    if (stage != NULL && shuffle_job_wants_turn(&n->streams, stage)) {
        best = own_bid(n, &stage->commit->job);
    }
    (void)node_stage_key(NODE_JOB_PREFIX, name, key);
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member_entry *entry = &n->streams.members.items[i];
        struct bid bid = {.node = entry->facts.id};

        if (shuffle_members_is_usable(entry) && decode_bid(node_value_of(n, bid.node, key), &bid) &&
                (best.node == 0 || precedes(&bid, &best))) {
            best = bid;
        }
    }
    return best;
}

struct bytes node_find_job_title(const void *node, const char *stage)
{
    return find_best_bid(node, bytes_text(stage)).title;
}

static void publish_bid(struct node *n, const struct shuffle_stage *stage)
{
    const struct bid bid = own_bid(n, &stage->commit->job);
    char key[NODE_STAGE_KEY_BYTES];
    char value[VALUE_BYTES];

    (void)node_stage_key(NODE_JOB_PREFIX, bytes_text(stage->name), key);
    (void)snprintf(value, sizeof(value), "%" PRIu64 " %" PRIu64 " %s", bid.epoch, bid.hash,
            stage->commit->job.title);
    if (!bytes_equal_text(node_member_value(n->gossip.self, key), value)) {
        node_publish(n, key, value);
    }
}

static void withdraw_stale_bids(struct node *n)
{
    const struct kv_state *own = &n->gossip.self->state;
    struct bytes prefix = bytes_text(NODE_JOB_PREFIX);
    const struct kv_entry *next;

    for (const struct kv_entry *e = kv_state_first(own, prefix); e != NULL; e = next) {
        struct bytes name = bytes_skip(e->node.key, prefix.size);
        const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, name);
        char key[NODE_STAGE_KEY_BYTES];

        next = kv_state_next(e, prefix);
        if (stage == NULL || !shuffle_job_wants_turn(&n->streams, stage)) {
            node_unpublish(n, node_stage_key(NODE_JOB_PREFIX, name, key));
        }
    }
}

/* --- waiting sinks --- */

/* Returns the bid of the job for which the program must wait, if there is one. The programs of a
 * node share one sink, so even a finished job waits for another list on its own node. */
static struct bid find_obstacle(const struct node *n, const struct local_program *program)
{
    const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, bytes_text(program->stage));
    struct bid bid = {.node = 0};

    if (stage != NULL && stage->sink != NULL && stage->commit->job.listed != NULL) {
        bid = own_bid(n, &stage->commit->job);
    } else if (!program->job.seems_finished) {
        bid = find_best_bid(n, bytes_text(program->stage));
    }
    if (bid.hash == program->job.list_hash) {
        return (struct bid){.node = 0};
    }
    return bid;
}

bool node_admit_job(struct node *n, uint32_t client, const struct shuffle_wire_attach *attach,
        struct shuffle_reason *why)
{
    struct local_program *program = &n->local.clients[client].program;
    struct shuffle_job_names names;
    struct bid obstacle;

    if (!attach->options.has_sources) {
        return true;
    }
    if (program->stage[0] == '\0' || !shuffle_role_commits(attach->role) ||
            !n->streams.options.can_commit ||
            shuffle_job_names_parse(&names, attach->options.sources, true, NULL) != 0) {
        return true; /* The streams refuse this sink. */
    }
    program->job.list_hash = shuffle_job_list_hash(&names);
    program->job.seems_finished = shuffle_job_seems_finished(&n->streams, attach->stage, &names);
    obstacle = find_obstacle(n, program);
    if (obstacle.node == 0) {
        return true;
    }
    program->job.retry_ms = n->now_ms + SHUFFLE_STATUS_MS;
    (void)shuffle_reason_set(why, SHUFFLE_WAIT_MORE_SOURCES, obstacle.node,
            "waiting for the job of %.*s on node %" PRIu64 " to end; finish that job, stop its "
            "sinks, or give each job its own stage",
            (int)obstacle.title.size, (const char *)obstacle.title.data, obstacle.node);
    return false;
}

static bool has_sink_to_retry(const struct node *n)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_program *program = &n->local.clients[i].program;

        if (program->job.retry_ms != 0 &&
                (n->now_ms >= program->job.retry_ms || find_obstacle(n, program).node == 0)) {
            return true;
        }
    }
    return false;
}

/* --- served lists --- */

static void publish_served_lists(struct node *n)
{
    char text[SHUFFLE_SERVED_TEXT_BYTES];

    if (!shuffle_served_lists_format(&n->streams.commit->served_lists, n->now_ms, text) ||
            bytes_equal_text(node_member_value(n->gossip.self, NODE_SERVED_KEY), text)) {
        return;
    }
    if (text[0] == '\0') {
        node_unpublish(n, NODE_SERVED_KEY);
    } else {
        node_publish(n, NODE_SERVED_KEY, text);
    }
}

/* A node that has stopped cannot withdraw its lists, so they expire with its silence. */
static bool has_recently_served(const struct node *n, const struct gossip_member *m, uint64_t id)
{
    uint64_t silence_ms;

    return gossip_member_silence_ms(m, n->now_ms, &silence_ms) &&
           silence_ms < SHUFFLE_SERVED_RECENT_MS &&
           shuffle_served_lists_text_contains(node_member_value(m, NODE_SERVED_KEY), id);
}

bool node_was_list_served_elsewhere(const void *node, uint64_t id)
{
    const struct node *n = node;
    bool was_served = false;

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (!has_recently_served(n, m, id)) {
            continue;
        }
        if (node_member_id(m) == n->options.id) {
            return false;
        }
        was_served = true;
    }
    return was_served;
}

/* --- events --- */

bool node_check_job_turns(struct node *n)
{
    struct shuffle_sink *next;

    for (struct shuffle_sink *sink = n->streams.sinks; shuffle_sink_is_ordinary(sink);
            sink = next) {
        next = sink->next;
        if (!shuffle_job_wants_turn(&n->streams, sink->stage)) {
            continue;
        }
        publish_bid(n, sink->stage);
        if (find_best_bid(n, bytes_text(sink->stage->name)).hash !=
                sink->stage->commit->job.list_hash) {
            shuffle_streams_enter(&n->streams, n->now_ms);
            shuffle_sink_evict(
                    &n->streams, sink, "was detached, because a job with other sources runs first");
        }
    }
    withdraw_stale_bids(n);
    publish_served_lists(n);
    return !n->checkpoint.is_fenced && has_sink_to_retry(n);
}

void node_job_turns_read_entry(struct node *n, const struct kv_entry *entry)
{
    if (bytes_starts_with(entry->node.key, bytes_text(NODE_JOB_PREFIX)) ||
            bytes_equal_text(entry->node.key, NODE_SERVED_KEY)) {
        shuffle_streams_arm(&n->streams, n->now_ms);
    }
}
