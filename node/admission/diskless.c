#include "node/admission/diskless.h"

#include <assert.h>

#include "node/core/cluster/member_view.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/tables/stage_set.h"

/* --- which stages are exactly-once --- */

void node_diskless_publish_partitioned(struct node *n, const struct shuffle_partitions *claims)
{
    struct writer w = writer_of((uint8_t *)n->scratch->value, sizeof(n->scratch->value) - 1);
    struct stage_set listed = {.names = NULL};

    if (claims->count == 0) {
        node_unpublish(n, NODE_PARTITIONED_KEY);
        return;
    }
    for (size_t i = 0; i < claims->count; i++) {
        struct bytes stage = bytes_text(claims->items[i].stage);

        if (stage_set_add(&listed, stage)) {
            writer_put(&w, stage);
            writer_put(&w, bytes_text(","));
        }
    }
    stage_set_clear(&listed);
    assert(!w.failed); /* A node has sinks of at most SHUFFLE_COMMIT_SINKS_MAX such stages. */
    n->scratch->value[w.size] = '\0';
    node_publish(n, NODE_PARTITIONED_KEY, n->scratch->value);
}

static bool claims_partition(const struct node *n, uint64_t id, struct bytes stage)
{
    struct bytes list = node_value_of(n, id, NODE_PARTITIONED_KEY);
    struct bytes item;

    while ((item = bytes_cut(&list, ',')).size > 0) {
        if (bytes_equal(item, stage)) {
            return true;
        }
    }
    return false;
}

static bool is_exactly_once(const struct node *n, struct bytes stage)
{
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        if (!m->live || !m->can_commit) {
            continue;
        }
        if (shuffle_member_committing_sink(m, stage).number != 0 ||
                claims_partition(n, m->id, stage)) {
            return true;
        }
    }
    return false;
}

/* --- sources --- */

static void describe_wait(const struct node *n, struct shuffle_reason *why)
{
    (void)shuffle_reason_set(why, SHUFFLE_WAIT_CLUSTER, n->options.id,
            "waiting, because a source of an exactly-once stage needs node.data_dir on its node; "
            "set it, or use another node");
}

bool node_diskless_admit(
        const struct node *n, const struct shuffle_wire_attach *attach, struct shuffle_reason *why)
{
    if (n->options.checkpoint.has_disk || attach->role != SHUFFLE_ROLE_SOURCE) {
        return true;
    }
    /* The streams refuse a named or direct source outright if it cannot run. */
    if (attach->name.size > 0 || !is_exactly_once(n, attach->stage)) {
        return true;
    }
    describe_wait(n, why);
    return false;
}

bool node_diskless_can_release_source(const struct node *n)
{
    if (n->options.checkpoint.has_disk || n->state != NODE_ACTIVE || n->checkpoint.is_fenced) {
        return false;
    }
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];

        if (c->role != LOCAL_FREE && c->wait == LOCAL_WAIT_ACTIVE && c->program.is_source &&
                !is_exactly_once(n, bytes_text(c->program.stage))) {
            return true;
        }
    }
    return false;
}

void node_diskless_explain_waits(struct node *n)
{
    struct stage_reasons found = {.items = NULL};
    struct shuffle_reason why;

    assert(!n->options.checkpoint.has_disk);
    /* Peers are left out, because a data directory would not let them use such a stage. */
    for (const struct shuffle_source *s = n->streams.sources; shuffle_source_is_ordinary(s);
            s = s->next) {
        struct bytes stage = bytes_text(s->stage->name);

        if (s->state == SHUFFLE_SOURCE_WAITING && is_exactly_once(n, stage)) {
            describe_wait(n, &why);
            stage_reasons_add(&found, stage, &why);
        }
    }
    stage_reasons_update(&n->commit.waiting, &found, n->now_ms);
}
