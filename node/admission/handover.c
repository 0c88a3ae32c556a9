#include "node/admission/handover.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "commit/policy/quorum.h"
#include "base/array.h"
#include "node/admission/workers.h"
#include "node/core/cluster/member_view.h"

enum {
    REPEAT_MS = 1000, /* An unanswered question is repeated after this time. */
    QUESTIONS_MAX = 32, /* The most questions of one handover that await their answers. */
    SPREAD_INTERVALS = 3, /* A KV entry reaches all members within this many gossip intervals. */
    EXPIRY_MS = 10000, /* A handover is forgotten if its pipe has not asked for this long. */
    MESSAGE_BYTES = sizeof("? 18446744073709551615  ") + SHUFFLE_STAGE_MAX + NODE_DIRECTORY_BYTES,
};

/* A member that has been asked. */
struct witness {
    uint64_t id;
    bool has_passed; /* It has confirmed that its pipes have passed the epoch. */
    bool is_silent; /* It has not answered the latest question. */
    uint64_t silent_since_ms; /* When the first unanswered question was sent. */
    uint64_t asked_ms;
};

struct node_handover {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t epoch;
    uint64_t requested_ms;
    struct witness *witnesses;
    size_t witnesses_count;
    /* The pipe for which the handover has most recently had to wait. Messages name it. */
    uint64_t lagging_node;
    char lagging_directory[NODE_DIRECTORY_BYTES];
};

/* --- the table --- */

static struct node_handover *find(const struct node *n, struct bytes stage, uint64_t epoch)
{
    for (size_t i = 0; i < n->handovers.count; i++) {
        struct node_handover *h = &n->handovers.items[i];

        if (h->epoch == epoch && bytes_equal_text(stage, h->stage)) {
            return h;
        }
    }
    return NULL;
}

static void drop(struct node_handovers *table, size_t index)
{
    free(table->items[index].witnesses);
    array_remove(table->items, &table->count, index, 1, sizeof(*table->items));
}

static void drop_expired(struct node *n)
{
    for (size_t i = n->handovers.count; i-- > 0;) {
        if (n->now_ms >= n->handovers.items[i].requested_ms + EXPIRY_MS) {
            drop(&n->handovers, i);
        }
    }
}

static struct node_handover *handover_of(struct node *n, struct bytes stage, uint64_t epoch)
{
    struct node_handover *h;

    drop_expired(n);
    h = find(n, stage, epoch);
    if (h == NULL) {
        if (n->handovers.count == NODE_REPORTS_MAX) {
            drop(&n->handovers, 0);
        }
        h = ARRAY_PUSH(n->handovers.items, n->handovers.count);
        *h = (struct node_handover){.epoch = epoch};
        memcpy(h->stage, stage.data, stage.size);
    }
    h->requested_ms = n->now_ms;
    return h;
}

void node_handovers_close(struct node *n)
{
    while (n->handovers.count > 0) {
        drop(&n->handovers, n->handovers.count - 1);
    }
    free(n->handovers.items);
}

static struct witness *find_witness(const struct node_handover *h, uint64_t id)
{
    return array_find_id(h->witnesses, h->witnesses_count, sizeof(*h->witnesses), id);
}

/* --- questions and answers --- */

/* The message is lost if the member cannot be reached. */
static void send_message(struct node *n, uint64_t peer, char sign, struct bytes stage,
        uint64_t epoch, const char *directory)
{
    char text[MESSAGE_BYTES];

    (void)snprintf(text, sizeof(text), "%c %.*s %" PRIu64 " %s", sign, (int)stage.size,
            (const char *)stage.data, epoch, directory);
    (void)shuffle_pool_control(
            &n->pool, n->now_ms, peer, SHUFFLE_CONTROL_HANDOVER, bytes_text(text), NULL);
}

static const struct node_worker *find_lagging_pipe(
        const struct node *n, struct bytes stage, uint64_t epoch, struct bytes ignored_directory)
{
    const struct node_worker *pipe = node_workers_find_slowest_pipe(n, stage, ignored_directory);

    return pipe != NULL && pipe->passed_epoch < epoch ? pipe : NULL;
}

static void read_answer(struct node_handover *h, uint64_t peer, struct bytes directory)
{
    struct witness *witness = h != NULL ? find_witness(h, peer) : NULL;

    if (witness == NULL) {
        return;
    }
    witness->is_silent = false;
    witness->has_passed = directory.size == 0;
    if (!witness->has_passed) {
        h->lagging_node = peer;
        (void)format_shortened(directory, h->lagging_directory, sizeof(h->lagging_directory));
    }
}

void node_handover_receive(struct node *n, uint64_t peer, struct bytes text)
{
    struct bytes sign = bytes_cut(&text, ' ');
    struct bytes stage = bytes_cut(&text, ' ');
    uint64_t epoch;
    bool is_valid = bytes_to_u64(bytes_cut(&text, ' '), &epoch) && shuffle_wire_is_stage(stage);

    if (is_valid && bytes_equal_text(sign, "?")) {
        const struct node_worker *pipe = find_lagging_pipe(n, stage, epoch, bytes_of(NULL, 0));

        send_message(n, peer, '!', stage, epoch, pipe != NULL ? pipe->directory : "");
    } else if (is_valid && bytes_equal_text(sign, "!")) {
        read_answer(find(n, stage, epoch), peer, text);
    } else {
        node_count_invalid_control(n);
    }
}

static bool may_have_pipe(const struct shuffle_member *m)
{
    return m->live && !m->has_left && m->speaks_weft && m->can_commit;
}

static bool awaits_answer(const struct node *n, const struct witness *witness)
{
    return witness->is_silent && n->now_ms < witness->asked_ms + REPEAT_MS;
}

static void ask(struct node *n, const struct node_handover *h, struct witness *witness)
{
    if (!witness->is_silent) {
        witness->is_silent = true;
        witness->silent_since_ms = n->now_ms;
    }
    witness->asked_ms = n->now_ms;
    send_message(n, witness->id, '?', bytes_text(h->stage), h->epoch, "");
}

/* Asks the members that have never been asked, a few at a time, because each needs a connection. */
static void ask_new_members(struct node *n, struct node_handover *h, size_t pending_count)
{
    for (size_t i = 0; i < n->streams.members.count && pending_count < QUESTIONS_MAX; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        if (may_have_pipe(m) && find_witness(h, m->id) == NULL) {
            struct witness *witness = ARRAY_PUSH(h->witnesses, h->witnesses_count);

            *witness = (struct witness){.id = m->id};
            ask(n, h, witness);
            pending_count++;
        }
    }
}

static void ask_members(struct node *n, struct node_handover *h)
{
    size_t pending_count = 0;

    for (size_t i = 0; i < h->witnesses_count; i++) {
        struct witness *witness = &h->witnesses[i];

        if (awaits_answer(n, witness)) {
            pending_count++;
        } else if (!witness->has_passed && node_is_running(n, witness->id)) {
            ask(n, h, witness);
        }
    }
    ask_new_members(n, h, pending_count);
}

/* --- the decision --- */

/* True if the member has been silent for so long that gossip would have revealed its pipes. */
static bool is_long_silent(const struct node *n, const struct witness *witness)
{
    return witness->is_silent &&
           n->now_ms >= witness->silent_since_ms + SPREAD_INTERVALS * n->options.gossip.interval_ms;
}

static bool has_passed_by_gossip(
        const struct node *n, const struct node_handover *h, const struct shuffle_member *m)
{
    struct bytes stage = bytes_text(h->stage);
    char key[NODE_STAGE_KEY_BYTES];
    uint64_t passed;

    (void)node_stage_key(NODE_PIPES_PREFIX, stage, key);
    if (bytes_to_u64(node_value_of(n, m->id, key), &passed)) {
        return passed >= h->epoch;
    }
    return shuffle_member_committing_sink(m, stage).number == 0;
}

static bool has_passed(
        const struct node *n, const struct node_handover *h, const struct shuffle_member *m)
{
    const struct witness *witness = find_witness(h, m->id);

    if (witness == NULL) {
        return false;
    }
    return witness->has_passed || (is_long_silent(n, witness) && has_passed_by_gossip(n, h, m));
}

static void describe_pipe(uint64_t node, const char *directory, struct error *why)
{
    (void)error_set(why, 0,
            "waiting for the pipe on node %" PRIu64 " to pass on its earlier records, which may "
            "have the same keys; its directory is %s",
            node, directory);
}

static void describe_member(
        const struct node *n, const struct node_handover *h, uint64_t id, struct error *why)
{
    const struct witness *lagging = find_witness(h, h->lagging_node);

    if (lagging != NULL && !lagging->has_passed && !is_long_silent(n, lagging) &&
            node_is_running(n, lagging->id)) {
        describe_pipe(h->lagging_node, h->lagging_directory, why);
        return;
    }
    (void)error_set(why, 0,
            "waiting for node %" PRIu64 " to answer, because a pipe there may have earlier records "
            "with the same keys",
            id);
}

bool node_handover_is_complete(struct node *n, struct bytes stage, uint64_t epoch,
        struct bytes directory, struct error *why)
{
    const struct node_worker *local = find_lagging_pipe(n, stage, epoch, directory);
    struct node_handover *h;

    assert(shuffle_wire_is_stage(stage));
    if (local != NULL) {
        describe_pipe(n->options.id, local->directory, why);
        return false;
    }
    /* A node that is cut off takes running members for dead. */
    if (n->checkpoint.is_fenced || !commit_quorum_is_possible(&n->commit)) {
        (void)error_set(why, 0,
                "waiting until this node reaches a majority of the voters, because other pipes may "
                "have earlier records with the same keys");
        return false;
    }
    h = handover_of(n, stage, epoch);
    ask_members(n, h);
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        if (may_have_pipe(m) && !has_passed(n, h, m)) {
            describe_member(n, h, m->id, why);
            return false;
        }
    }
    return true;
}
