#include "node/core/cluster/published_sinks.h"

#include <assert.h>
#include <stdlib.h>

#include "base/sort.h"
#include "node/core/cluster/member_view.h"
#include "shuffle/peers/ends.h"
#include "shuffle/sources_sinks/spare.h"

static const char *const KEYS[NODE_SINK_LISTS] = {
        NODE_SINKS_KEY, (NODE_SINKS_KEY ":2"), (NODE_SINKS_KEY ":3"), (NODE_SINKS_KEY ":4")};

static_assert((int)NODE_SINK_LISTS * CONTROL_STAGES_MAX >= (int)LOCAL_LONG_LIVED_MAX &&
                      (int)SHUFFLE_STAGES_MAX >= (int)LOCAL_LONG_LIVED_MAX,
        "all programs can be sinks");

void node_publish_sink_list(
        struct node *n, const char *key, const struct shuffle_member_sink *sinks, size_t count)
{
    if (control_write_sinks(sinks, count, n->scratch->value, sizeof(n->scratch->value)) == 0) {
        node_publish(n, key, n->scratch->value);
    } else {
        node_log(n, LOG_ERROR, "this node has too many sinks to announce them all to the cluster");
    }
}

/* A checkpoint must not move keys to a handle, or to a sink that is late for its job. */
static void offer_to_checkpoints(
        struct node *n, const struct shuffle_member_sink *sinks, size_t count)
{
    struct shuffle_member_sink offered[SHUFFLE_STAGES_MAX];
    size_t offered_count = 0;

    for (size_t i = 0; i < count; i++) {
        const struct shuffle_sink *sink = shuffle_stage_find(&n->streams, sinks[i].stage)->sink;

        if (!shuffle_sink_is_handle(sink) && shuffle_spare_may_offer(&n->streams, sink)) {
            offered[offered_count++] = sinks[i];
        }
    }
    checkpoint_set_sinks(&n->checkpoint, offered, offered_count);
}

/* When sinks detach, another sink may move to an earlier list. Peers then briefly see it in both
 * lists. */
void node_publish_sinks(struct node *n)
{
    struct shuffle_member_sink sinks[SHUFFLE_STAGES_MAX];
    uint64_t numbers[SHUFFLE_STAGES_MAX];
    size_t count = shuffle_streams_list_sinks(&n->streams, false, sinks, SHUFFLE_STAGES_MAX);

    /* A node that sees a peer's sink appear or disappear must already have this entry. */
    if (shuffle_ends_write(&n->streams, n->scratch->value, sizeof(n->scratch->value))) {
        node_publish(n, NODE_PEER_ENDS_KEY, n->scratch->value);
    }
    offer_to_checkpoints(n, sinks, count);
    node_note_placement_changed(n);
    for (size_t i = 0; i < count; i++) {
        numbers[i] = sinks[i].number;
    }
    qsort(numbers, count, sizeof(numbers[0]), sort_compare_id);
    for (size_t i = 0; i < NODE_SINK_LISTS; i++) {
        struct shuffle_member_sink list[CONTROL_STAGES_MAX];
        size_t listed = 0;

        for (size_t k = 0; k < count; k++) {
            size_t rank = sort_position(
                    &sinks[k].number, numbers, count, sizeof(*numbers), sort_compare_id);

            if (rank / CONTROL_STAGES_MAX == i) {
                list[listed++] = sinks[k];
            }
        }
        if (listed > 0) {
            node_publish_sink_list(n, KEYS[i], list, listed);
        } else {
            node_unpublish(n, KEYS[i]);
        }
    }
}

/* Decodes the sinks that one KV entry lists into `sinks`, and returns their number. */
static size_t read_list(struct control_memory *memory, struct bytes value, bool commits,
        struct shuffle_member_sink *sinks)
{
    const struct shuffle_member_sink *read;
    size_t count;

    if (value.size == 0 || !control_read_sinks(memory, value, &read, &count)) {
        return 0;
    }
    for (size_t i = 0; i < count; i++) {
        sinks[i] = (struct shuffle_member_sink){
                .stage = read[i].stage, .number = read[i].number, .commits = commits};
    }
    return count;
}

size_t node_read_sinks(struct node *n, const struct gossip_member *m,
        struct shuffle_member_sink sinks[static NODE_SINKS_MAX])
{
    size_t count = read_list(
            &n->parse[NODE_PARSE_COMMIT], node_member_value(m, NODE_COMMITS_KEY), true, sinks);

    for (size_t i = 0; i < NODE_SINK_LISTS; i++) {
        count += read_list(&n->parse[NODE_PARSE_SINKS + i], node_member_value(m, KEYS[i]), false,
                sinks + count);
    }
    return count;
}

void node_publish_placement(struct node *n, const struct shuffle_streams_action *action)
{
    char key[NODE_STAGE_KEY_BYTES];

    (void)node_stage_key(NODE_PLACE_PREFIX, action->stage, key);
    if (action->sinks.packed.size == 0) {
        node_unpublish(n, key);
    } else if (control_write_placement(
                       &action->sinks, n->scratch->value, sizeof(n->scratch->value)) == 0) {
        node_publish(n, key, n->scratch->value);
    } else {
        node_log(n, LOG_ERROR, "%s has too many sinks to announce them to the cluster", key);
    }
}

size_t node_read_placements(struct node *n, const struct gossip_member *m)
{
    struct writer w = writer_of(n->scratch->place_sinks, sizeof(n->scratch->place_sinks));
    struct bytes prefix = bytes_text(NODE_PLACE_PREFIX);
    size_t count = 0;

    for (const struct kv_entry *e = kv_state_first(&m->state, prefix);
            e != NULL && count < NODE_PLACES_MAX; e = kv_state_next(e, prefix)) {
        struct shuffle_member_placement *place = &n->scratch->placements[count];
        const uint8_t *packed = w.data + w.size;

        place->stage = bytes_skip(e->node.key, prefix.size);
        if (shuffle_wire_is_stage(place->stage) &&
                control_read_placement(&n->parse[NODE_PARSE_CONTROL], e->value, &place->sinks)) {
            writer_put(&w, place->sinks.packed);
            place->sinks.packed.data = packed;
            count += w.failed ? 0 : 1;
        }
    }
    return count;
}
