/* Streams between nodes (docs/wire.md, "Streams"): waiting, formats and placement. */
#include "tests/unit/shuffle/streams_fixture.h"

/* ---- without faults ---- */

H_TEST(every_record_arrives_once_at_its_owner)
{
    struct harness *h = h_open(state, 3);
    size_t sinks[3];
    size_t source;
    uint64_t sum = 0;

    for (size_t i = 0; i < 3; i++) {
        sinks[i] = h_recv(h, i, "words", 1);
        assert_int_equal(h->clients[sinks[i]].node, i);
    }
    source = h_send(h, 0, "words", 3, 50000);
    finish(h, &h->clients[source], 60000);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_ATTACHED);
    assert_int_equal(h_arrived_records(h, source), 50000);
    assert_int_equal(h->clients[source].rows_count, 3);
    for (size_t i = 0; i < 3; i++) {
        const struct shuffle_summary_row *row = &h->clients[source].rows[i];

        assert_true(has_ended_well(&h->clients[sinks[i]]));
        assert_int_equal(row->node, i + 1);
        assert_int_equal(row->records, h->clients[sinks[i]].received);
        assert_int_equal(row->confirmed, row->records);
        assert_true(row->records > 50000 / 6);
        sum += row->records;
    }
    assert_int_equal(sum, 50000);
}

static uint64_t owner_of(const char *key, size_t size)
{
    uint64_t vnode = hash_xxh3(bytes_of(key, size)) % 256;
    uint64_t best = 0;
    uint64_t owner = 0;

    for (uint64_t id = 1; id <= 2; id++) {
        uint64_t pair[2] = {vnode, id}; /* little-endian, as tests run */
        uint64_t score = hash_xxh3(bytes_of(pair, sizeof(pair)));

        if (score >= best) {
            best = score;
            owner = id;
        }
    }
    return owner;
}

H_TEST(the_owner_is_the_one_in_wire_md)
{
    struct harness *h = h_open(state, 2);
    uint64_t expected[3] = {0};
    size_t sinks[2];
    size_t source;
    uint8_t body[64];

    sinks[0] = h_recv(h, 0, "words", 1);
    sinks[1] = h_recv(h, 1, "words", 1);
    source = h_send(h, 1, "words", 2, 3000);
    h_run_until_closed(h, source, 10000);
    for (uint64_t i = 0; i < 3000; i++) {
        struct bytes b = h_body(&h->clients[source], i, body);

        expected[owner_of((const char *)b.data, b.size)]++;
    }
    assert_int_equal(h->clients[sinks[0]].received, expected[1]);
    assert_int_equal(h->clients[sinks[1]].received, expected[2]);
}

H_TEST(a_sink_is_notified_of_a_source_without_records_for_it)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source;

    h_run(h, 1000);
    assert_string_equal(h->clients[sink].state_text, "");
    source = h_send(h, 0, "words", 1, 0);
    h_run_until_closed(h, source, 60000);
    assert_string_equal(
            h->clients[sink].state_text, "the first source has come");
    assert_int_equal(h->clients[sink].received, 0);
}

H_TEST(a_sink_takes_as_many_sources_in_turn_as_it_wants)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 2);
    size_t first = h_send(h, 0, "words", 1, 1000);
    size_t second;

    h_run(h, 1000);
    assert_int_equal(h->clients[sink].received, 1000);
    assert_false(h->clients[sink].marked);
    assert_true(has_ended_well(&h->clients[first]));
    second = h_send(h, 1, "words", 1, 500);
    h_run_until_closed(h, sink, 2000);
    h_run(h, 100);
    assert_true(has_ended_well(&h->clients[second]));
    assert_int_equal(h->clients[sink].from[first], 1000);
    assert_int_equal(h->clients[sink].from[second], 500);
}

H_TEST(a_following_sink_acks_each_source_and_goes_on)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 0);

    for (size_t i = 0; i < 3; i++) {
        size_t source = h_send(h, i % 2, "words", 1, 700);

        finish(h, &h->clients[source], 2000);
    }
    assert_int_equal(h->clients[sink].received, 2100);
    assert_false(h->clients[sink].marked);
    assert_false(h->clients[sink].closed);
}

H_TEST(an_empty_source_ends_well)
{
    struct flow f = flow_of(state, 0);

    run_until_closed(f.h, f.source, 2000);
    run_until_closed(f.h, f.sink, 2000);
    assert_true(has_ended_well(f.source));
    assert_int_equal(f.sink->received, 0);
}

TEST(records_of_every_size_pass)
{
    static const size_t sizes[] = {16, 2000, 30000, 65000, 66000, 200000,
            SHUFFLE_RECORD_COMMON_MAX - SHUFFLE_WHOLE_HEAD_BYTES,
            SHUFFLE_RECORD_COMMON_MAX, 1 << 20, (2 << 20) - 100};

    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct harness *h = h_new(2, 1);
        size_t sinks[2] = {h_recv(h, 0, "words", 1), h_recv(h, 1, "words", 1)};
        size_t source = h_send(h, 0, "words", 2, 100);

        print_message("  %zu\n", sizes[i]);
        h->clients[source].record_bytes = sizes[i];
        finish(h, &h->clients[source], 10000);
        assert_int_equal(h_arrived_records(h, source), 100);
        assert_true(h->clients[sinks[0]].received > 0);
        assert_true(h->clients[sinks[1]].received > 0);
        h_end(h);
    }
}

H_TEST(a_few_records_are_sent_at_the_end_of_each_turn)
{
    struct flow f = run_flow(state, 100, 1, 500);

    assert_in_range(f.sink->received, 30, 60);
    assert_in_range(f.source->sent - f.sink->received, 0, 3);
    finish(f.h, f.source, 2000);
}

/* ---- waiting ---- */

H_TEST(a_waiting_source_gets_its_state_every_ten_seconds)
{
    struct harness *h = h_open(state, 3);
    size_t source = h_send(h, 0, "words", 2, 10);
    struct h_client *client = &h->clients[source];
    size_t sinks[2];

    h_drain(h, 0);
    assert_int_equal(client->state, SHUFFLE_STATE_WAITING);
    assert_contains(
            client->state_text, "waits for 2 sinks of words: no node has one");
    sinks[0] = h_recv(h, 1, "words", 1);
    h_run(h, 9900);
    assert_contains(client->state_text, "no node has one");
    h_run(h, 200);
    assert_contains(client->state_text,
            "waits for 2 sinks of words: 1 is there, on node 2");
    assert_int_equal(client->sent, 0);
    sinks[1] = h_recv(h, 2, "words", 1);
    finish(h, client, 1000);
    assert_int_equal(
            h->clients[sinks[0]].received + h->clients[sinks[1]].received, 10);
}

H_TEST(a_source_is_not_read_before_every_sink_has_accepted)
{
    struct harness *h = h_open(state, 3);
    size_t source;

    h_recv(h, 1, "words", 1);
    h_recv(h, 2, "words", 1);
    h->links[0][2].blocked = true;
    source = h_send(h, 0, "words", 2, 10);
    h_run(h, 25000);
    assert_int_equal(h->clients[source].sent, 0);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_WAITING);
    assert_contains(h->clients[source].state_text, "node 3 cannot be reached");
    h->links[0][2].blocked = false;
    finish(h, &h->clients[source], 5000);
}

H_TEST(a_source_that_was_never_established_leaves_no_trace)
{
    struct harness *h = h_open(state, 3);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source;

    h_recv(h, 2, "words", 1);
    h->links[0][2].blocked = true;
    source = h_send(h, 0, "words", 2, 10);
    h_run(h, 1000);
    h_leave(h, source);
    h_run(h, 2000);
    assert_int_equal(h->clients[sink].fails, 0);
    assert_false(h->clients[sink].marked);
    source = h_send(h, 0, "words", 1, 10);
    h->links[0][2].blocked = false;
    h_run_until_closed(h, sink, 2000);
    assert_int_equal(h->clients[sink].fails, 0);
}

H_TEST(a_second_sink_with_keys_is_refused)
{
    struct harness *h = h_open(state, 1);
    size_t second;

    h_recv(h, 0, "words", 1);
    second =
            h_attach(h, 0, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_KEYED, 1, "words");
    h_run(h, 20);
    assert_int_equal(h->clients[second].state, SHUFFLE_STATE_REFUSED);
    assert_contains(h->clients[second].state_text,
            "node 1 has a sink of words already");
    assert_true(h->clients[second].closed);
}

H_TEST(a_refused_client_gets_the_reason)
{
    static const struct {
        const char *stage;
        uint8_t format;
        const char *why;
    } rows[] = {
            {"two words", 1, "a stage is named with"},
            {"", 1, "a stage is named with"},
            {"words", 0, "there is no record format 0"},
            {"words", 5, "there is no record format 5"},
            {"words", 3, "the stage laminar takes records of format 3"},
            {"laminar", 1, "the stage laminar takes records of format 3"},
    };
    struct harness *h = h_open(state, 1);

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        size_t c = h_attach(
                h, 0, SHUFFLE_ROLE_SOURCE, rows[i].format, 1, rows[i].stage);

        h_drain(h, 0);
        assert_int_equal(h->clients[c].state, SHUFFLE_STATE_REFUSED);
        assert_contains(h->clients[c].state_text, rows[i].why);
        assert_true(h->clients[c].closed);
    }
}

/* ---- formats ---- */

/* A source of records of 40 bytes in another format. */
static size_t send_in_format(
        struct harness *h, uint8_t format, uint32_t want, uint64_t total)
{
    size_t source = h_attach(h, 0, SHUFFLE_ROLE_SOURCE, format, want, "words");

    h->clients[source].total = total;
    h->clients[source].record_bytes = 40;
    h->seen[source] = calloc(total, 1);
    return source;
}

H_TEST(a_sink_of_whole_records_accepts_keyed_ones)
{
    struct harness *h = h_open(state, 2);
    size_t sinks[2] = {h_recv(h, 0, "words", 1), h_recv(h, 1, "words", 1)};
    size_t source = send_in_format(h, SHUFFLE_FORMAT_KEYED, 2, 20000);
    struct h_client *client = &h->clients[source];

    finish(h, client, 10000);
    assert_int_equal(h_arrived_records(h, source), 20000);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(h->clients[sinks[i]].received_bytes,
                h->clients[sinks[i]].received * 44);
        assert_int_equal(client->rows[i].bytes, client->rows[i].records * 40);
    }
}

/* How many records of one source each of three nodes gets. */
static void share_out(uint8_t format, uint64_t records[static 3])
{
    struct harness *h = h_new(3, 1);
    size_t sinks[3];
    struct h_client *client;
    size_t source;

    for (size_t i = 0; i < 3; i++) {
        sinks[i] = h_recv(h, i, "words", 1);
    }
    source = send_in_format(h, format, 3, 3000);
    client = &h->clients[source];
    finish(h, client, 10000);
    assert_int_equal(h_arrived_records(h, source), 3000);
    for (size_t i = 0; i < 3; i++) {
        records[i] = h->clients[sinks[i]].received;
        assert_int_equal(client->rows[i].bytes, client->rows[i].records * 40);
        assert_int_equal(h->clients[sinks[i]].received_bytes, records[i] * 44);
    }
    h_end(h);
}

TEST(a_hash_routes_as_the_key_does_and_reaches_no_program)
{
    uint64_t whole[3];
    uint64_t hashed[3];

    share_out(SHUFFLE_FORMAT_WHOLE, whole);
    share_out(SHUFFLE_FORMAT_HASHED, hashed);
    assert_memory_equal(whole, hashed, sizeof(whole));
}

/* With these vnodes the client can reach every sink. */
H_TEST(a_source_of_hashes_gets_a_vnode_of_each_sink)
{
    struct harness *h = h_open(state, 3);
    bool is_owner[3] = {false};
    const struct shuffle_placement *place;
    char *at;
    size_t source;

    for (size_t i = 0; i < 3; i++) {
        h_recv(h, i, "words", 1);
    }
    source = h_attach(
            h, 0, SHUFFLE_ROLE_SOURCE, SHUFFLE_FORMAT_HASHED, 3, "words");
    h->clients[source].total = 1; /* the client sends one record and stays */
    h->clients[source].pace = 0;
    h_run(h, 500);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_ATTACHED);
    place = &h->nodes[0].st.sources->placement;
    at = h->clients[source].state_text;
    for (size_t i = 0; i < 3; i++) {
        is_owner[shuffle_placement_owner(place, strtoul(at, &at, 10))] = true;
    }
    assert_string_equal(at, " ");
    assert_true(is_owner[0] && is_owner[1] && is_owner[2]);
}

H_TEST(a_sink_cannot_ask_for_hashes)
{
    struct harness *h = h_open(state, 1);
    size_t sink = h_attach(
            h, 0, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_HASHED, 1, "words");

    h_drain(h, 0);
    assert_int_equal(h->clients[sink].state, SHUFFLE_STATE_REFUSED);
    assert_contains(
            h->clients[sink].state_text, "record format 4 is for sources");
}

H_TEST(a_sink_of_another_format_refuses_the_source)
{
    struct harness *h = h_open(state, 2);
    size_t source;

    h_attach(h, 1, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_KEYED, 1, "words");
    source = h_send(h, 0, "words", 1, 10);
    h_run(h, 500);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_REFUSED);
    assert_contains(h->clients[source].state_text,
            "the sink of words on node 2 takes records of another format");
    assert_true(h->clients[source].closed);
}

/* ---- placement ---- */

TEST(two_sources_at_once_agree_on_a_placement)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct harness *h = h_new(4, seed);
        size_t a;
        size_t b;

        h->is_random = true;
        h_recv(h, 0, "words", 2);
        h_recv(h, 1, "words", 2);
        /* Each node knows another pair of sinks. */
        h->gossip_off = true;
        h_gossip(h);
        a = h_send(h, 2, "words", 2, 500);
        h_recv(h, 3, "words", 2);
        h_publish(h, 1, 3);
        h_publish(h, 3, 2);
        b = h_send(h, 3, "words", 2, 500);
        h_run(h, 300);
        h->gossip_off = false;
        h_run(h, 10000);
        assert_int_equal(h_arrived_records(h, a), 500);
        assert_int_equal(h_arrived_records(h, b), 500);
        h_end(h);
    }
}

H_TEST(a_late_sink_waits_for_the_next_run)
{
    struct harness *h = h_open(state, 3);
    size_t early = h_recv(h, 1, "words", 1);
    size_t source = h_send(h, 0, "words", 1, 50);
    size_t late;
    size_t next;

    h->clients[source].pace = 1;
    h_run(h, 200);
    late = h_recv(h, 2, "words", 1);
    h_run(h, 100);
    assert_int_equal(h->clients[late].state, SHUFFLE_STATE_WAITING);
    assert_contains(
            h->clients[late].state_text, "or until no source of words runs");
    h_run_until_closed(h, source, 2000);
    h_run(h, 100);
    assert_int_equal(h->clients[late].state, SHUFFLE_STATE_ATTACHED);
    assert_int_equal(h->clients[early].received, 50);
    assert_int_equal(h->clients[late].received, 0);
    next = h_send(h, 0, "words", 1, 50);
    h_run_until_closed(h, next, 2000);
    assert_int_equal(h->clients[late].received, 50);
}

H_TEST(a_late_sink_on_the_sources_node_waits_too)
{
    struct flow f = run_flow(state, 50, 1, 200);
    size_t late;

    late = h_recv(f.h, 0, "words", 1);
    h_run(f.h, 100);
    assert_int_equal(f.h->clients[late].state, SHUFFLE_STATE_WAITING);
    run_until_closed(f.h, f.source, 2000);
    h_run(f.h, 100);
    assert_int_equal(f.h->clients[late].state, SHUFFLE_STATE_ATTACHED);
}

H_TEST(a_sink_outside_the_placement_is_notified_to_wait)
{
    struct harness *h = h_open(state, 3);
    size_t overlooked;
    size_t source;

    h_recv(h, 1, "words", 1);
    h_run(h, 50);
    h->gossip_off = true; /* node 1 does not know the next sink */
    overlooked = h_recv(h, 2, "words", 1);
    source = h_send(h, 0, "words", 1, 50);
    h->clients[source].pace = 1;
    h_run(h, 100);
    assert_int_equal(h->clients[overlooked].state, SHUFFLE_STATE_ATTACHED);
    h->gossip_off = false;
    h_run(h, 50);
    assert_int_equal(h->clients[overlooked].state, SHUFFLE_STATE_WAITING);
    h_run_until_closed(h, source, 2000);
    h_run(h, 50);
    assert_int_equal(h->clients[overlooked].state, SHUFFLE_STATE_ATTACHED);
}

H_TEST(a_new_source_starts_from_the_placement_in_force)
{
    struct harness *h = h_open(state, 3);
    size_t early = h_recv(h, 1, "words", 2);
    size_t late;
    size_t first = h_send(h, 0, "words", 1, 5000);
    size_t second;

    h->clients[first].pace = 1;
    h_run(h, 200);
    late = h_recv(h, 2, "words", 1);
    second = h_send(h, 2, "words", 1, 50);
    h_run_until_closed(h, second, 3000);
    assert_int_equal(h->clients[early].from[second], 50);
    assert_int_equal(h->clients[late].received, 0);
}

H_TEST(a_placement_with_a_former_sink_is_refused)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source;

    h_run(h, 50);
    h_leave(h, sink);
    h->gossip_off = true; /* node 1 still knows sink 1 of node 2 */
    sink = h_recv(h, 1, "words", 1);
    source = h_send(h, 0, "words", 1, 10);
    h_run(h, 500);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_WAITING);
    assert_int_equal(h->clients[sink].received, 0);
    h->gossip_off = false;
    h_run_until_closed(h, source, 1000);
    assert_int_equal(h->clients[sink].received, 10);
}
