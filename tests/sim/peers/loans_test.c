/* Records that a program lends to a node in its process, and that the receiver keeps. Each fault
 * must hit a record that the node has not copied. tasks_test.c combines the faults at random. */
#include "tests/repeat.h"
#include "tests/sim/peers/pair.h"

TEST_SET(sanitized);

enum {
    LIMIT_MS = 20000,
    SMALL_BYTES = 3000, /* The library packs such records into frames that it lends itself. */
};

static void encrypt_all(struct node_options *o)
{
    o->keys = harness_keys();
}

/* True if the sender's node refers to a frame that has not reached the receiver's node. */
static bool has_frame_in_flight(const struct pair *p)
{
    const struct shuffle_outstream *out;

    if (p->received == 0) {
        return false;
    }
    out = pair_outstream(p);
    return out->state == SHUFFLE_OUT_OPEN && out->kept.first != NULL &&
           out->kept.last->alias != NULL &&
           pair_sink(p)->streams->received_records <= out->kept.last->first_record;
}

/* Sends small records as a busy program does, which fills each frame before it is written. */
static void send_packed(struct pair *p)
{
    struct library *l = p->sender;

    for (int i = 0; i < 200; i++) {
        const struct peer_call call = {.kind = PEER_CALL_SEND, .sends = &p->send, .sends_count = 1};
        struct bytes record = pair_record(p, p->sent);
        uint8_t *place = peer_handle_reserve(&l->handle, &l->caller, RECEIVER, record, false);

        p->send = (struct peer_send){.node = RECEIVER, .content = record};
        if (place != NULL) {
            memcpy(place, record.data, record.size);
        } else if (library_begin(l, &call) != WEFT_OK) {
            break;
        }
        p->sent++;
    }
    library_tend(l);
}

static void send_until_in_flight(struct pair *p)
{
    for (int ms = 0; !has_frame_in_flight(p); ms++) {
        assert_true(ms < LIMIT_MS);
        if (p->record_bytes == SMALL_BYTES) {
            send_packed(p);
        }
        pair_step(p, p->record_bytes == SMALL_BYTES ? 0 : 4);
    }
}

/* Odd seeds are encrypted. */
static struct pair *begin(uint64_t seed, size_t record_bytes)
{
    struct pair *p = pair_open_with(
            (struct world_options){.seed = seed,
                    .link = {.delay_us = 500},
                    .node_template = harness_settings(500, seed % 2 == 1 ? encrypt_all : NULL)},
            record_bytes, library_open_in_process);

    p->lends = true;
    send_until_in_flight(p);
    return p;
}

static size_t large_size(uint64_t seed)
{
    static const size_t sizes[] = {BLOCK_ALIAS_MIN_BYTES, 65536, PAIR_RECORD_MAX};

    return sizes[seed % 3];
}

/* Leaves frames in the link, in the node and in the library. The receiver reads nothing. */
static void send_until_blocked(struct pair *p)
{
    for (int ms = 0; ms < 50; ms++) {
        while (pair_send(p)) {
        }
        world_run(p->w, 1);
    }
    assert_non_null(p->sender->handle.sources.items[0]->socket.lending.first);
    assert_non_null(world_node(p->w, SENDER)
                            ->local.clients[p->sender->connections[RECEIVER]->client]
                            .in_process.waiting);
}

static void check_resending(uint64_t seed, size_t record_bytes)
{
    struct pair *p = begin(seed, record_bytes);

    for (int breaks = 0; breaks < 3; breaks++) {
        send_until_in_flight(p);
        world_break(p->w, SENDER, RECEIVER);
        world_run(p->w, 1);
        assert_int_not_equal(pair_outstream(p)->state, SHUFFLE_OUT_OPEN);
    }
    pair_catch_up(p);
    assert_int_equal(p->loans.lent, record_bytes == SMALL_BYTES ? 0 : p->sent);
    assert_int_equal(p->sender->areas + p->receiver->areas, 0);
    pair_close(p);
}

TEST(lent_records_are_resent_after_a_broken_connection)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        check_resending(s.seed, large_size(s.seed));
    }
}

TEST(frames_of_small_records_are_resent_after_a_broken_connection)
{
    for (struct seeds s = seeds_from(1, 2); seeds_next(&s);) {
        check_resending(s.seed, SMALL_BYTES);
    }
}

TEST(idle_sender_gets_its_records_back_without_a_flush)
{
    for (struct seeds s = seeds_from(1, 3); seeds_next(&s);) {
        struct pair *p = begin(s.seed, large_size(s.seed));

        assert_true(p->loans.released < p->loans.lent);
        pair_catch_up(p);
        world_run(p->w, 10);
        library_tend(p->sender);
        assert_int_equal(p->loans.released, p->loans.lent);
        pair_close(p);
    }
}

TEST(close_releases_all_records_and_those_that_arrive_are_intact)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        struct pair *p = begin(s.seed, large_size(s.seed));

        if (s.seed > 3) {
            send_until_blocked(p);
        }
        assert_true(p->loans.released < p->loans.lent);
        library_close(p->sender, false);
        p->sender = NULL;
        assert_int_equal(p->loans.released, p->loans.lent);
        for (int ms = 0; p->message.kind != WEFT_MESSAGE_LOST; ms++) {
            assert_true(ms < LIMIT_MS);
            pair_step(p, 0);
        }
        pair_close(p);
    }
}

TEST(reset_releases_all_records)
{
    struct pair *p = begin(1, 65536);

    send_until_blocked(p);
    library_close(p->receiver, true);
    p->receiver = NULL;
    for (int ms = 0; p->loans.released < p->loans.lent; ms++) {
        assert_true(ms < LIMIT_MS);
        world_run(p->w, 1);
        library_tend(p->sender);
    }
    assert_int_equal(p->sender->handle.sources.losses, 1);
    assert_int_equal(node_queued_bytes(world_node(p->w, RECEIVER)), 0);
    pair_close(p);
}

TEST(receiver_keeps_more_than_all_budgets_without_a_copy)
{
    static struct {
        struct weft_kept *kept;
        struct weft_record record;
    } all[160];
    struct pair *p = begin(2, PAIR_RECORD_MAX);
    const struct peer_call call = {.kind = PEER_CALL_RECEIVE, .message = &p->message};
    struct budget *budget = &world_node(p->w, RECEIVER)->budget;
    size_t taken = budget->max_bytes - budget->used_bytes - COUNT_OF(all) * PAIR_RECORD_MAX / 4;
    size_t count = 0;
    uint64_t first;

    pair_catch_up(p);
    first = p->received;
    assert_true(budget_take(budget, taken));
    for (int ms = 0; count < COUNT_OF(all); ms++) {
        assert_true(ms < LIMIT_MS);
        (void)pair_send(p);
        world_run(p->w, 1);
        if (library_begin(p->receiver, &call) == WEFT_OK) {
            all[count].record = p->message.record;
            all[count].kept =
                    peer_chunks_keep(&p->receiver->handle.sink.inbox.chunks, &all[count].record);
            assert_true(peer_chunks_may_keep(&all[count].record));
            assert_non_null(all[count++].kept);
        }
    }
    budget_release(budget, taken);
    library_close(p->receiver, true);
    p->receiver = NULL;
    world_apply(p->w, RECEIVER, WORLD_KILL);
    for (size_t i = 0; i < count; i++) {
        assert_true(bytes_equal(
                bytes_of(all[i].record.data, all[i].record.size), pair_record(p, first + i)));
        peer_chunks_free_kept(NULL, all[i].kept);
    }
    pair_close(p);
}

TEST(lent_records_keep_flowing_when_both_budgets_are_full)
{
    for (struct seeds s = seeds_from(1, 3); seeds_next(&s);) {
        struct pair *p = begin(s.seed, large_size(s.seed));

        pair_flow_with_full_budgets(p);
        pair_close(p);
    }
}
