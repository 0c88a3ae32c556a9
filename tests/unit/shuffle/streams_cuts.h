/* Cuts through the streams of streams_harness.h, whose leader is the test. */
#pragma once

#include "tests/unit/shuffle/streams_harness.h"

/* A checkpoint number that contains its epoch, as leaders make them. */
static inline uint64_t h_checkpoint(uint64_t epoch)
{
    return epoch << 32 | (epoch * 7 + 1);
}

/* Prepare reaches a node: the cut is for the nodes with a bit in `listed`. */
static inline void h_begin(struct harness *h, size_t n, uint64_t epoch,
        unsigned listed, const char *rotate)
{
    struct shuffle_cut_member members[H_NODES_MAX];
    const struct bytes stages[] = {bytes_text(rotate == NULL ? "" : rotate)};
    struct shuffle_cut_order order = {.checkpoint = h_checkpoint(epoch),
            .announced = epoch,
            .epoch = epoch,
            .members = members,
            .excluded = &h->excluded,
            .excluded_count = h->excluded != 0,
            .is_exact = h->is_exact,
            .rotate = stages,
            .rotate_count = rotate != NULL};

    /* The second bound is for gcc 14, which else warns of the subscript. */
    for (size_t i = 0; i < h->nodes_count && i < H_NODES_MAX; i++) {
        if (i != n && (listed & (1U << i)) != 0) {
            members[order.members_count++] =
                    (struct shuffle_cut_member){h->nodes[i].id, true};
        }
    }
    h->nodes[n].cut = (struct h_cut){
            .checkpoint = order.checkpoint, .begun_ms = h->now_ms};
    shuffle_streams_cut(&h->nodes[n].st, h->now_ms, &order);
    h_drain(h, n);
}

static inline unsigned h_all(const struct harness *h)
{
    return (1U << h->nodes_count) - 1;
}

static inline void h_begin_all(
        struct harness *h, uint64_t epoch, const char *rotate)
{
    for (size_t n = 0; n < h->nodes_count; n++) {
        if (h->nodes[n].alive) {
            h_begin(h, n, epoch, h_all(h), rotate);
        }
    }
}

/* A placement as Commit brings it. */
struct h_next_place {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t epoch;
    size_t count;
    uint8_t packed[H_NODES_MAX * SHUFFLE_SINK_BYTES];
};

/* The sinks of the stage on all nodes but those that drain. */
static inline struct h_next_place h_gather(
        const struct harness *h, const char *stage, uint64_t epoch)
{
    struct h_next_place place = {.epoch = epoch};
    struct writer w = writer_of(place.packed, sizeof(place.packed));

    (void)snprintf(place.stage, sizeof(place.stage), "%s", stage);
    for (size_t n = 0; n < h->nodes_count; n++) {
        const struct h_node *node = &h->nodes[n];
        struct shuffle_sink_id id = {node->id, node->generation, 0};
        struct shuffle_member_sink sinks[8];
        size_t count =
                node->alive && node->st.drain_at_ms == 0
                        ? shuffle_streams_sinks(&node->st, false, sinks, 8)
                        : 0;

        for (size_t i = 0; i < count; i++) {
            if (bytes_equal_text(sinks[i].stage, stage)) {
                id.number = sinks[i].number;
                shuffle_wire_put_sink(&w, &id);
                place.count++;
            }
        }
    }
    assert_false(w.failed);
    return place;
}

/* The outcome reaches a node; with places or without (NULL). */
static inline void h_decide(struct harness *h, size_t n, uint64_t epoch,
        enum shuffle_outcome_code code, const struct h_next_place *place)
{
    struct shuffle_cut_placement places[1];
    struct shuffle_cut_outcome outcome = {.checkpoint = h_checkpoint(epoch),
            .epoch = epoch,
            .code = code,
            .text = code == SHUFFLE_OUTCOME_ABORTED ? "node 9 is dead" : "",
            .places = places};

    if (place != NULL && place->count > 0) {
        places[0].stage = bytes_text(place->stage);
        places[0].sinks = (struct shuffle_wire_sinks){place->epoch,
                bytes_of(place->packed, place->count * SHUFFLE_SINK_BYTES)};
        outcome.places_count = 1;
    }
    shuffle_streams_outcome(&h->nodes[n].st, h->now_ms, &outcome);
    h_drain(h, n);
}

static inline void h_decide_all(struct harness *h, uint64_t epoch,
        enum shuffle_outcome_code code, const struct h_next_place *place)
{
    for (size_t n = 0; n < h->nodes_count; n++) {
        if (h->nodes[n].alive) {
            h_decide(h, n, epoch, code, place);
        }
    }
}

static inline bool h_is_written(const struct harness *h)
{
    for (size_t n = 0; n < h->nodes_count; n++) {
        if (h->nodes[n].alive && !h->nodes[n].cut.is_written) {
            return false;
        }
    }
    return true;
}

static inline bool h_has_failed(const struct harness *h)
{
    for (size_t n = 0; n < h->nodes_count; n++) {
        if (h->nodes[n].alive && h->nodes[n].cut.has_failed) {
            return true;
        }
    }
    return false;
}

/* Runs until all nodes have written, or one has failed. */
static inline bool h_run_cut(struct harness *h, uint64_t most_ms)
{
    uint64_t since = h->now_ms;

    while (!h_is_written(h) && !h_has_failed(h) &&
            h->now_ms - since < most_ms) {
        h_turn(h);
        h->now_ms += H_STEP_MS;
    }
    return h_is_written(h);
}

/* The MARK of that cut that the client has got, or NULL. */
static inline const struct h_mark *h_mark_of(
        const struct h_client *client, uint64_t epoch)
{
    for (size_t i = 0; i < client->marks_count; i++) {
        if (client->marks[i].checkpoint == h_checkpoint(epoch)) {
            return &client->marks[i];
        }
    }
    return NULL;
}

/* True if the record arrived before its sink's MARK. A sink without a MARK
 * ended before the cut, or attached behind it. */
static inline bool h_is_before(
        const struct harness *h, const struct h_place_out *out, uint64_t epoch)
{
    const struct h_client *sink = &h->clients[out->sink - 1];
    const struct h_mark *mark = h_mark_of(sink, epoch);

    if (mark != NULL) {
        return out->index < mark->next;
    }
    return sink->attached_ms <= h->nodes[sink->node].cut.aligned_ms;
}

/* Checks, for every source, that the sinks wrote exactly the records before the
 * cut that its MARK counted. All `listed` nodes have written the cut. */
static inline void h_check_cut(
        const struct harness *h, uint64_t epoch, unsigned listed)
{
    for (size_t c = 0; c < h->clients_count; c++) {
        const struct h_client *source = &h->clients[c];
        const struct h_mark *mark = h_mark_of(source, epoch);

        if (source->is_sink || h->out[c] == NULL ||
                (listed & (1U << source->node)) == 0 ||
                (mark == NULL && !source->attached)) {
            continue;
        }
        for (uint64_t i = 0; i < source->total; i++) {
            const struct h_place_out *out = &h->out[c][i];
            bool is_counted = mark != NULL && i < mark->next;
            bool is_before = out->sink != 0 && h_is_before(h, out, epoch);

            if (out->sink != 0 &&
                    (listed & (1U << h->clients[out->sink - 1].node)) == 0) {
                continue; /* that sink is not part of the cut */
            }

            if (is_counted != is_before) {
                print_message("epoch %llu: record %llu of client %zu on node "
                              "%zu, marked at %lld, came out at %u of client "
                              "%d\n",
                        (unsigned long long)epoch, (unsigned long long)i, c,
                        source->node, mark == NULL ? -1 : (long long)mark->next,
                        out->index, (int)out->sink - 1);
            }
            assert_int_equal(is_counted, is_before);
        }
    }
}
