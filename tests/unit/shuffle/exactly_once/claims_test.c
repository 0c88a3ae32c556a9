/* Workers with fixed partitions on one node. The test plays the cluster: it grants the claims,
 * places the stage and decides the epochs. */
#include <stdio.h>

#include "base/frames/frame.h"
#include "base/hash.h"
#include "shuffle/sources_sinks/shares.h"
#include "shuffle/wire/record.h"
#include "tests/unit/shuffle/streams_fixture.h"

enum {
    NODE = 1,
    PEER = 2,
    LINK = 5,
    N = 3,
    CLIENTS = 6, /* workers have the client numbers from 1 to CLIENTS - 1 */
    SOURCE = 10,
    KEYS = 60,
    VNODES = 2, /* fewer than N, so that a header's vnode can exceed it */
};

static const char HEADER[] = "key,value";

struct program {
    uint32_t partition;
    struct shuffle_wire_worker grant; /* the number is 0 until WORKER arrives */
    uint64_t taken;
    size_t headers;
    size_t marks;
    size_t outcomes;
    struct shuffle_wire_mark mark;
    struct shuffle_wire_reason reason;
    uint8_t state;
    char text[2 * SHUFFLE_MESSAGE_BYTES]; /* of the latest STATE */
    uint8_t fail_code;
    bool is_closed;
};

struct fixture {
    struct shuffle_streams st;
    uint64_t now_ms;
    uint64_t epoch;
    struct program programs[SOURCE + 1];
    struct shuffle_partition table[N];
    uint8_t packed[2 * SHUFFLE_SINK_BYTES];
    uint8_t owners[N];
    struct shuffle_wire_sinks placement;
    struct shuffle_names names;
    struct shuffle_name ended;
    uint64_t sent;
    bool is_written;
    uint8_t opened_code; /* of the latest OPENED to the peer */
};

/* ---- frames from the node ---- */

/* Every record must belong to the partition of the worker that receives it. */
static void take_records(struct program *p, struct bytes payload)
{
    struct shuffle_wire_data data;
    struct shuffle_records records;
    struct shuffle_record record;

    assert_int_not_equal(p->grant.number, 0);
    assert_true(shuffle_wire_decode(SHUFFLE_TAG_DATA, payload, &data));
    assert_int_equal(data.first, p->taken);
    records = shuffle_records_of(data.records, SHUFFLE_FORMAT_WHOLE, SHUFFLE_RECORD_MAX);
    while (shuffle_records_next(&records, &record)) {
        assert_false(bytes_equal_text(record.body, HEADER));
        assert_int_equal(hash_xxh3(record.body) % N, p->partition);
        p->taken++;
    }
}

static void take_frame(struct program *p, uint8_t tag, struct bytes payload)
{
    struct shuffle_wire_state state;
    struct shuffle_wire_fail fail;

    assert_false(p->is_closed);
    if (tag == SHUFFLE_TAG_WORKER) {
        assert_true(shuffle_wire_decode(tag, payload, &p->grant));
        assert_int_equal(p->marks + p->headers, 0);
    } else if (tag == SHUFFLE_TAG_MARK) {
        assert_true(shuffle_wire_decode(tag, payload, &p->mark));
        p->marks++;
    } else if (tag == SHUFFLE_TAG_REASON) {
        assert_true(shuffle_wire_decode(tag, payload, &p->reason));
    } else if (tag == SHUFFLE_TAG_STATE) {
        assert_true(shuffle_wire_decode(tag, payload, &state));
        p->state = state.code;
        (void)snprintf(p->text, sizeof(p->text), "%.*s", (int)state.text.size, state.text.data);
    } else if (tag == SHUFFLE_TAG_FAIL) {
        assert_true(shuffle_wire_decode(tag, payload, &fail));
        p->fail_code = fail.code;
    }
    p->outcomes += tag == SHUFFLE_TAG_OUTCOME ? 1 : 0;
    p->headers += tag == SHUFFLE_TAG_HEADER ? 1 : 0;
}

static void perform(struct fixture *f, const struct shuffle_streams_action *action)
{
    struct program *p = &f->programs[action->client];
    struct shuffle_wire_opened opened;

    if (action->type == SHUFFLE_STREAMS_CLIENT_BLOCK) {
        take_records(p, bytes_skip(block_bytes(action->block), FRAME_HEADER_BYTES));
    } else if (action->type == SHUFFLE_STREAMS_CLIENT_FRAME) {
        take_frame(p, action->tag, action->payload);
    } else if (action->type == SHUFFLE_STREAMS_CLIENT_CLOSE) {
        p->is_closed = true;
    } else if (action->type == SHUFFLE_STREAMS_COMMIT_WRITTEN) {
        f->is_written = true;
    } else if (action->type == SHUFFLE_STREAMS_FRAME && action->tag == SHUFFLE_TAG_OPENED) {
        assert_true(shuffle_wire_decode(action->tag, action->payload, &opened));
        f->opened_code = opened.code;
    }
    block_free(action->block);
}

/* Runs turns until frames from the node to itself have had their effect. */
static void settle(struct fixture *f)
{
    struct shuffle_streams_action action;

    for (int i = 0; i < 3; i++) {
        shuffle_streams_flush(&f->st, ++f->now_ms);
        while (shuffle_streams_next(&f->st, &action)) {
            perform(f, &action);
        }
    }
    shuffle_streams_check(&f->st);
}

/* ---- programs ---- */

static void put_payload(struct fixture *f, uint32_t client, uint8_t tag, struct bytes payload)
{
    assert_true(shuffle_streams_on_client_frame(&f->st, f->now_ms, client, tag, payload, NULL));
    settle(f);
}

static void put(struct fixture *f, uint32_t client, uint8_t tag, const void *frame)
{
    put_payload(f, client, tag, encoded(tag, frame));
}

static struct program *attach_as(
        struct fixture *f, uint32_t client, uint8_t role, uint8_t format, const char *name)
{
    f->programs[client] = (struct program){.partition = (uint32_t)(name[0] - '0')};
    shuffle_streams_attach(&f->st, f->now_ms, client,
            &(struct shuffle_wire_attach){.role = role,
                    .format = format,
                    .want = client == SOURCE ? N + 1 : 1,
                    .stage = bytes_text("orders"),
                    .name = bytes_text(name),
                    .options = shuffle_sink_options_parse(role, bytes_text(name))});
    settle(f);
    return &f->programs[client];
}

static struct program *attach(struct fixture *f, uint32_t client, const char *name)
{
    struct program *p = attach_as(f, client, SHUFFLE_ROLE_PARTITION, SHUFFLE_FORMAT_WHOLE, name);

    put(f, client, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.limit = 1 << 20});
    return p;
}

static void leave(struct fixture *f, uint32_t client)
{
    shuffle_streams_on_client_closed(&f->st, f->now_ms, client);
    settle(f);
}

static void finish(struct fixture *f, uint32_t client)
{
    assert_int_equal(f->programs[client].mark.flags, SHUFFLE_FLAG_DRAIN);
    put(f, client, SHUFFLE_TAG_DONE,
            &(struct shuffle_wire_done){.taken = f->programs[client].taken});
    assert_true(f->programs[client].is_closed);
    assert_int_equal(f->programs[client].fail_code, 0);
}

/* Writes a DATA payload with the keys of one partition, or of all if `partition` is N. Returns the
 * number of records. */
static uint64_t write_keys(struct fixture *f, struct writer *w, uint8_t format, uint32_t partition)
{
    uint64_t before = f->sent;
    char key[16];

    shuffle_wire_encode_data_head(w, format == SHUFFLE_FORMAT_WHOLE ? 1 : 0, f->sent);
    for (int i = 0; i < KEYS; i++) {
        uint64_t hash;

        (void)snprintf(key, sizeof(key), "key-%d", i);
        hash = hash_xxh3(bytes_text(key));
        if (partition != N && hash % N != partition) {
            continue;
        }
        if (format == SHUFFLE_FORMAT_HASHED) {
            shuffle_record_put_hashed(w, hash, bytes_text(key));
        } else {
            shuffle_record_put_whole(w, bytes_text(key));
        }
        f->sent++;
    }
    assert_false(w->failed);
    return f->sent - before;
}

static uint64_t send_keys(struct fixture *f, uint32_t partition)
{
    uint8_t bytes[KEYS * 32];
    struct writer w = writer_of(bytes, sizeof(bytes));
    uint64_t count = write_keys(f, &w, SHUFFLE_FORMAT_HASHED, partition);

    put_payload(f, SOURCE, SHUFFLE_TAG_DATA, writer_bytes(&w));
    return count;
}

/* ---- the cluster ---- */

static struct shuffle_sink *sink_of(const struct fixture *f)
{
    return shuffle_stage_find(&f->st, bytes_text("orders"))->sink;
}

static void set_table(struct fixture *f)
{
    shuffle_streams_set_partitions(&f->st, f->now_ms, &(struct shuffle_partitions){f->table, N});
    settle(f);
}

static void grant(struct fixture *f, uint32_t partition)
{
    f->table[partition].holder = shuffle_sink_id(&f->st, sink_of(f));
    set_table(f);
}

static void install(struct fixture *f)
{
    const struct shuffle_cut_placement placement = {bytes_text("orders"), f->placement};

    shuffle_streams_install_placements(&f->st, f->now_ms, &placement, 1);
    settle(f);
}

/* Places the partitions of the local sink on it, and all others on the peer. */
static void place(struct fixture *f)
{
    struct writer w = writer_of(f->packed, sizeof(f->packed));
    struct shuffle_sink_id own = shuffle_sink_id(&f->st, sink_of(f));

    shuffle_wire_put_sink(&w, &own);
    for (uint32_t i = 0; i < N; i++) {
        f->owners[i] = shuffle_wire_is_same_sink(&f->table[i].holder, &own) ? 0 : 1;
    }
    if (memchr(f->owners, 1, N) != NULL) {
        shuffle_wire_put_sink(&w, &(struct shuffle_sink_id){PEER, 1, 1});
    }
    f->placement = (struct shuffle_wire_sinks){
            .epoch = ++f->epoch, .packed = writer_bytes(&w), .owners = bytes_of(f->owners, N)};
    install(f);
}

static void begin_cut(struct fixture *f)
{
    const uint64_t members[] = {NODE};

    f->epoch++;
    f->is_written = false;
    shuffle_streams_begin_commit_cut(&f->st, f->now_ms,
            &(struct shuffle_commit_order){.cut_id = f->epoch,
                    .epoch = f->epoch,
                    .members = members,
                    .members_count = 1,
                    .sink_timeout_ms = 500});
    settle(f);
}

static void echo_all(struct fixture *f)
{
    for (uint32_t client = 1; client < CLIENTS; client++) {
        if (f->programs[client].mark.cut_id == f->epoch) {
            put(f, client, SHUFFLE_TAG_MARK, &f->programs[client].mark);
        }
    }
    assert_true(f->is_written);
}

static void decide(struct fixture *f, enum shuffle_outcome_code code)
{
    shuffle_streams_apply_commit_outcome(&f->st, f->now_ms,
            &(struct shuffle_cut_outcome){
                    .cut_id = f->epoch, .epoch = f->epoch, .code = code, .text = ""});
    settle(f);
}

/* Runs an epoch, and returns the partitions that had records in it, with one bit for each. */
static unsigned run_epoch(struct fixture *f, enum shuffle_outcome_code code)
{
    const struct shuffle_partitions *written = &f->st.commit->written_partitions;
    unsigned bits = 0;

    begin_cut(f);
    echo_all(f);
    for (size_t i = 0; i < written->count; i++) {
        bits |= 1U << written->items[i].index;
    }
    decide(f, code);
    return bits;
}

/* Attaches the clients 1 to 3 as the workers of the partitions 0 to 2, and places them. */
static void start_workers(struct fixture *f)
{
    attach(f, 1, "0/3:");
    attach(f, 2, "1/3:");
    attach(f, 3, "2/3:");
    for (uint32_t i = 0; i < N; i++) {
        f->table[i].holder = shuffle_sink_id(&f->st, sink_of(f));
    }
    set_table(f);
    place(f);
}

static void start_stage(struct fixture *f)
{
    start_workers(f);
    assert_int_equal(attach_as(f, SOURCE, SHUFFLE_ROLE_SOURCE, SHUFFLE_FORMAT_HASHED, "")->state,
            SHUFFLE_STATE_ATTACHED);
}

static void commit_end_of_input(struct fixture *f)
{
    put(f, SOURCE, SHUFFLE_TAG_MARK,
            &(struct shuffle_wire_mark){.records_before = f->sent, .flags = SHUFFLE_FLAG_DRAIN});
    (void)run_epoch(f, SHUFFLE_OUTCOME_COMMITTED);
}

static uint64_t total_taken(const struct fixture *f)
{
    return f->programs[1].taken + f->programs[2].taken + f->programs[3].taken;
}

static size_t count_claims(const struct fixture *f)
{
    struct shuffle_partition claims[N + 1];

    return shuffle_streams_list_claims(&f->st, claims, N + 1);
}

/* ---- a source on the peer ---- */

static uint8_t open_from_peer(struct fixture *f, const struct shuffle_wire_sinks *sinks)
{
    const struct shuffle_wire_open open = {.stream = 1,
            .source = {PEER, 1, 1},
            .placement_id = shuffle_placement_id(VNODES, sinks),
            .format = SHUFFLE_FORMAT_WHOLE,
            .stage = bytes_text("orders"),
            .sinks = *sinks};
    uint8_t bytes[256];
    struct writer w = writer_of(bytes, sizeof(bytes));

    shuffle_wire_encode(&w, SHUFFLE_TAG_OPEN, &open);
    f->opened_code = UINT8_MAX;
    assert_true(shuffle_streams_receive(
            &f->st, f->now_ms, LINK, PEER, SHUFFLE_TAG_OPEN, writer_bytes(&w), NULL));
    settle(f);
    return f->opened_code;
}

static uint64_t send_from_peer(struct fixture *f, uint32_t partition)
{
    uint8_t bytes[KEYS * 32];
    struct writer w = writer_of(bytes, sizeof(bytes));
    uint64_t count = write_keys(f, &w, SHUFFLE_FORMAT_WHOLE, partition);

    assert_true(shuffle_streams_receive(
            &f->st, f->now_ms, LINK, PEER, SHUFFLE_TAG_DATA, writer_bytes(&w), NULL));
    settle(f);
    return count;
}

/* ---- fixture ---- */

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof(*f));
    struct shuffle_streams_options options = streams_options(NODE, 1, 256 << 20);

    options.vnodes = VNODES;
    options.can_commit = true;
    shuffle_streams_init(&f->st, &options, 0);
    f->st.commit->names = &f->names;
    for (uint32_t i = 0; i < N; i++) {
        f->table[i] = (struct shuffle_partition){.stage = "orders", .index = i, .count = N};
    }
    *state = f;
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, streams_tear_down)

/* ---- claims ---- */

FIXTURE_TEST(a_worker_learns_its_last_epoch_with_the_grant)
{
    struct fixture *f = *state;
    const struct program *p = attach(f, 1, "2/3:9");
    struct shuffle_member_sink published[1];

    assert_int_equal(p->grant.number, 0);
    assert_int_equal(count_claims(f), 1);
    assert_int_equal(shuffle_streams_list_sinks(&f->st, true, published, 1), 0);
    f->table[2].epoch = 42;
    grant(f, 2);
    assert_int_equal(p->grant.number, 3);
    assert_int_equal(p->grant.epoch, 42);
    assert_string_equal(p->text, "waiting for partition 0/3 of stage orders");
}

FIXTURE_TEST(a_waiting_worker_is_told_the_reason_or_refused)
{
    struct fixture *f = *state;
    const struct program *p = attach(f, 1, "1/3:");
    struct shuffle_partition claim;

    assert_int_equal(shuffle_streams_list_claims(&f->st, &claim, 1), 1);
    f->now_ms += 1000;
    shuffle_streams_explain_claim(&f->st, f->now_ms, &claim,
            &(struct shuffle_reason){SHUFFLE_WAIT_PARTITION_HELD, 2, "held by node 2"});
    settle(f);
    assert_int_equal(p->state, SHUFFLE_STATE_WAITING);
    assert_string_equal(p->text, "held by node 2");
    shuffle_streams_explain_claim(&f->st, f->now_ms, &claim,
            &(struct shuffle_reason){SHUFFLE_REFUSED_INVALID, 0, "never"});
    settle(f);
    assert_int_equal(p->state, SHUFFLE_STATE_REFUSED);
    assert_true(p->is_closed && shuffle_streams_is_idle(&f->st));
}

FIXTURE_TEST(a_sink_whose_workers_all_wait_does_not_delay_a_cut)
{
    struct fixture *f = *state;

    start_workers(f);
    leave(f, 1);
    attach(f, 4, "0/3:");
    begin_cut(f);
    assert_true(f->is_written);
    assert_int_equal(f->programs[4].marks, 0);
}

FIXTURE_TEST(a_standby_on_the_same_node_does_not_disturb_the_holder)
{
    struct fixture *f = *state;
    const struct program *standby;

    start_stage(f);
    standby = attach(f, 4, "1/3:");
    assert_string_equal(standby->text,
            "waiting for partition 1/3 of stage orders, which another worker on node 1 holds");
    assert_int_equal(count_claims(f), N);
    send_keys(f, N);
    assert_int_equal(run_epoch(f, SHUFFLE_OUTCOME_COMMITTED), 7);
    assert_int_equal(standby->grant.number + standby->marks + standby->outcomes, 0);
    assert_int_equal(standby->state, SHUFFLE_STATE_WAITING);
    send_keys(f, N);
    leave(f, 4);
    assert_int_equal(f->programs[2].fail_code, 0);
    assert_int_equal(total_taken(f), 2 * KEYS);
}

FIXTURE_TEST(sinks_that_conflict_with_the_partitions_are_refused)
{
    static const struct {
        uint8_t role;
        const char *name;
        const char *text;
    } rows[] = {
            {SHUFFLE_ROLE_PARTITION, "0/2:", "weft forget stage orders"},
            {SHUFFLE_ROLE_WORKER, "", "weft forget stage orders"},
            {SHUFFLE_ROLE_COMMITTING_SINK, "", "weft forget stage orders"},
            {SHUFFLE_ROLE_SINK, "", "weft forget stage orders"},
            {SHUFFLE_ROLE_PARTITION, "", "I/N"},
            {SHUFFLE_ROLE_PARTITION, "3/3:", "I/N"},
    };
    struct fixture *f = *state;

    set_table(f);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct program *p = attach_as(f, 1, rows[i].role, SHUFFLE_FORMAT_WHOLE, rows[i].name);

        assert_int_equal(p->state, SHUFFLE_STATE_REFUSED);
        assert_non_null(strstr(p->text, rows[i].text));
    }
}

FIXTURE_TEST(a_sink_without_partitions_excludes_them_until_the_table_ends_it)
{
    struct fixture *f = *state;
    const struct program *sink = attach_as(f, 1, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, "");
    struct writer w = writer_of(f->packed, sizeof(f->packed));

    assert_string_equal(attach(f, 2, "0/3:")->text,
            "node 1 already has a sink of orders that has no partition");
    shuffle_wire_put_sink(&w, &(struct shuffle_sink_id){NODE, 1, sink_of(f)->number});
    f->placement.packed = writer_bytes(&w);
    assert_int_equal(open_from_peer(f, &f->placement), SHUFFLE_OPENED_OK);
    assert_non_null(strstr(attach(f, 2, "0/3:")->text, "without --partition"));
    set_table(f);
    assert_true(sink->is_closed);
    assert_int_equal(sink->fail_code, SHUFFLE_FAIL_NODE_LOST);
}

FIXTURE_TEST(a_wrong_worker_that_comes_before_the_table_does_not_keep_out_the_right_one)
{
    struct fixture *f = *state;
    const struct program *wrong = attach(f, 1, "1/2:");

    assert_string_equal(attach(f, 2, "0/3:")->text,
            "node 1 already has a worker of orders that is waiting for partition 1/2");
    set_table(f);
    assert_true(wrong->is_closed);
    assert_false(attach(f, 2, "0/3:")->is_closed);
}

FIXTURE_TEST(a_grant_without_a_worker_ends_the_sink)
{
    struct fixture *f = *state;

    attach(f, 1, "0/3:");
    attach(f, 2, "1/3:");
    grant(f, 0);
    leave(f, 2);
    assert_false(f->programs[1].is_closed);
    grant(f, 1);
    assert_int_equal(f->programs[1].fail_code, SHUFFLE_FAIL_NODE_LOST);
}

FIXTURE_TEST(losing_one_partition_ends_the_sink)
{
    struct fixture *f = *state;

    start_stage(f);
    f->table[1].holder = (struct shuffle_sink_id){PEER, 1, 1};
    set_table(f);
    assert_null(sink_of(f));
    assert_int_equal(f->programs[1].fail_code, SHUFFLE_FAIL_NODE_LOST);
}

/* ---- records ---- */

FIXTURE_TEST(a_source_waits_for_all_partitions_and_ignores_other_sinks)
{
    const struct shuffle_member_sink other = {.stage = bytes_text("orders"), .number = 1};
    struct fixture *f = *state;
    const struct program *source;

    shuffle_streams_update_member(&f->st, f->now_ms,
            &(struct shuffle_member){.id = PEER,
                    .generation = 1,
                    .live = true,
                    .active = true,
                    .speaks_weft = true,
                    .sinks = &other,
                    .sinks_count = 1});
    start_workers(f);
    f->table[1].holder = (struct shuffle_sink_id){.node = PEER};
    set_table(f);
    f->table[0].holder = (struct shuffle_sink_id){PEER, 1, 1};
    set_table(f);
    source = attach_as(f, SOURCE, SHUFFLE_ROLE_SOURCE, SHUFFLE_FORMAT_HASHED, "");
    assert_string_equal(
            source->text, "waiting for partition 1/3 of stage orders, last held by node 2");
    assert_int_equal(f->st.sources->streams_count, 0);
    start_workers(f);
    assert_int_equal(source->state, SHUFFLE_STATE_ATTACHED);
}

FIXTURE_TEST(a_cut_lists_the_partitions_with_uncommitted_records)
{
    struct fixture *f = *state;

    start_stage(f);
    send_keys(f, 0);
    assert_int_equal(run_epoch(f, SHUFFLE_OUTCOME_ABORTED), 1);
    send_keys(f, 2);
    assert_int_equal(run_epoch(f, SHUFFLE_OUTCOME_COMMITTED), 1 | 4);
    assert_int_equal(run_epoch(f, SHUFFLE_OUTCOME_COMMITTED), 0);
    begin_cut(f);
    send_keys(f, 1);
    echo_all(f);
    assert_int_equal(f->st.commit->written_partitions.count, 0);
    decide(f, SHUFFLE_OUTCOME_COMMITTED);
    assert_int_equal(run_epoch(f, SHUFFLE_OUTCOME_COMMITTED), 2);
}

FIXTURE_TEST(the_records_of_a_departed_worker_wait_for_its_successor)
{
    struct fixture *f = *state;

    start_stage(f);
    send_keys(f, N);
    (void)run_epoch(f, SHUFFLE_OUTCOME_COMMITTED);
    send_keys(f, N);
    leave(f, 2);
    assert_int_equal(f->programs[1].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_int_equal(f->programs[3].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_int_equal(count_claims(f), 0);
    start_workers(f);
    assert_int_equal(total_taken(f), KEYS);
}

FIXTURE_TEST(a_csv_header_is_not_a_record_of_any_partition)
{
    struct fixture *f = *state;
    uint8_t bytes[64];
    struct writer w = writer_of(bytes, sizeof(bytes));

    start_stage(f);
    put_payload(f, SOURCE, SHUFFLE_TAG_HEADER, bytes_text(HEADER));
    shuffle_wire_encode_data_head(&w, 0, f->sent++);
    shuffle_record_put_hashed(&w, N - 1, bytes_text(HEADER));
    put_payload(f, SOURCE, SHUFFLE_TAG_DATA, writer_bytes(&w));
    send_keys(f, 0);
    assert_int_equal(run_epoch(f, SHUFFLE_OUTCOME_COMMITTED), 1);
    assert_int_equal(f->programs[1].headers, 1);
}

FIXTURE_TEST(records_that_arrive_before_the_grant_wait_for_it)
{
    struct fixture *f = *state;
    const struct program *first =
            attach_as(f, 1, SHUFFLE_ROLE_PARTITION, SHUFFLE_FORMAT_WHOLE, "0/3:");
    const struct program *second;
    uint64_t early;
    uint64_t late;

    grant(f, 0);
    place(f);
    assert_int_equal(open_from_peer(f, &f->placement), SHUFFLE_OPENED_OK);
    early = send_from_peer(f, 0);
    assert_true(shuffle_shares_is_undivided(sink_of(f)->streams));
    second = attach(f, 2, "1/3:");
    late = send_from_peer(f, 1);
    send_from_peer(f, 0);
    put(f, 1, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.limit = 1 << 20});
    assert_int_equal(first->taken, early);
    grant(f, 1);
    assert_int_equal(second->taken, late);
    assert_int_equal(first->taken, 2 * early);
}

FIXTURE_TEST(a_worker_that_joins_during_a_cut_begins_with_the_next)
{
    struct fixture *f = *state;
    const struct program *late;

    attach(f, 1, "0/3:");
    grant(f, 0);
    place(f);
    begin_cut(f);
    late = attach(f, 2, "1/3:");
    grant(f, 1);
    echo_all(f);
    decide(f, SHUFFLE_OUTCOME_COMMITTED);
    assert_int_equal(late->marks + late->outcomes, 0);
    (void)run_epoch(f, SHUFFLE_OUTCOME_COMMITTED);
    assert_int_equal(late->marks, 1);
    assert_int_equal(late->outcomes, 1);
}

FIXTURE_TEST(a_source_with_other_owners_or_none_is_refused)
{
    static const uint8_t others[N] = {1, 0, 1};
    struct fixture *f = *state;
    struct shuffle_wire_sinks sinks;

    attach(f, 1, "0/3:");
    grant(f, 0);
    place(f);
    sinks = f->placement;
    sinks.owners = bytes_of(NULL, 0);
    assert_int_equal(open_from_peer(f, &sinks), SHUFFLE_OPENED_NO_SINK);
    sinks.owners = bytes_of(others, N);
    assert_int_equal(open_from_peer(f, &sinks), SHUFFLE_OPENED_FULL);
    assert_null(sink_of(f)->streams);
}

FIXTURE_TEST(a_placement_without_owners_is_not_followed)
{
    struct fixture *f = *state;

    start_stage(f);
    f->placement.epoch = ++f->epoch;
    f->placement.owners = bytes_of(NULL, 0);
    install(f);
    assert_null(sink_of(f));
    assert_true(f->st.sources->placement.has_partitions);
}

FIXTURE_TEST(a_node_that_leaves_releases_its_partitions_without_an_epoch)
{
    struct fixture *f = *state;

    attach(f, 1, "0/3:");
    grant(f, 0);
    place(f);
    assert_int_equal(open_from_peer(f, &f->placement), SHUFFLE_OPENED_OK);
    send_from_peer(f, 0);
    shuffle_streams_drain(&f->st, f->now_ms, f->now_ms + SHUFFLE_DRAIN_MS);
    settle(f);
    assert_int_equal(f->programs[1].fail_code, SHUFFLE_FAIL_DRAINING);
}

/* ---- the end of the input ---- */

FIXTURE_TEST(workers_finish_in_their_own_time_and_the_next_job_starts_afresh)
{
    struct fixture *f = *state;
    const struct program *next;

    start_stage(f);
    send_keys(f, N);
    commit_end_of_input(f);
    finish(f, 1);
    assert_int_equal(count_claims(f), N);
    next = attach(f, 4, "0/3:");
    finish(f, 2);
    finish(f, 3);
    assert_true(f->programs[SOURCE].is_closed);
    assert_int_equal(next->marks, 0);
    assert_int_equal(next->fail_code, SHUFFLE_FAIL_NODE_LOST);
    next = attach(f, 4, "0/3:");
    grant(f, 0);
    assert_int_equal(next->marks, 0);
}

FIXTURE_TEST(a_worker_that_returns_after_its_peers_have_finished_finishes_too)
{
    struct fixture *f = *state;

    start_stage(f);
    send_keys(f, N);
    commit_end_of_input(f);
    leave(f, 2);
    finish(f, 1);
    finish(f, 3);
    assert_null(sink_of(f));
    attach(f, 2, "1/3:");
    grant(f, 1);
    (void)run_epoch(f, SHUFFLE_OUTCOME_COMMITTED);
    finish(f, 2);
}

FIXTURE_TEST(a_source_does_not_end_before_it_has_reached_a_new_holder)
{
    struct fixture *f = *state;

    start_stage(f);
    put(f, SOURCE, SHUFFLE_TAG_MARK, &(struct shuffle_wire_mark){.flags = SHUFFLE_FLAG_DRAIN});
    leave(f, 1);
    f->st.options.streams_max = 0; /* The new sink refuses the stream for now. */
    start_workers(f);
    begin_cut(f);
    assert_int_equal(f->st.commit->cut.phase, SHUFFLE_PHASE_FAILED);
    decide(f, SHUFFLE_OUTCOME_ABORTED);
    f->st.options.streams_max = 1;
    f->now_ms += 200;
    shuffle_streams_tick(&f->st, f->now_ms);
    settle(f);
    (void)run_epoch(f, SHUFFLE_OUTCOME_COMMITTED);
    finish(f, 1);
}

FIXTURE_TEST(the_run_of_a_waiting_worker_does_not_end_that_of_the_holder)
{
    struct fixture *f = *state;

    attach(f, 2, "1/3:5.+1");
    attach(f, 1, "0/3:9.");
    grant(f, 0);
    assert_int_equal(f->programs[1].marks + f->programs[2].marks, 0);
    assert_int_equal(sink_of(f)->stage->commit->job.names_since, 9);
    grant(f, 1);
    finish(f, 2);
    assert_int_equal(f->programs[1].marks, 0);
    assert_int_equal(f->programs[1].fail_code, SHUFFLE_FAIL_NODE_LOST);
    attach(f, 1, "0/3:9.");
    grant(f, 0);
    assert_int_equal(f->programs[1].marks, 0);
}

FIXTURE_TEST(a_named_source_of_an_earlier_job_ends_only_the_workers_that_resume_it)
{
    struct fixture *f = *state;

    attach(f, 1, "0/3:9.");
    attach(f, 2, "1/3:5.");
    attach(f, 3, "2/3:5.");
    for (uint32_t i = 0; i < N; i++) {
        grant(f, i);
    }
    assert_int_equal(sink_of(f)->stage->commit->job.names_since, 5);
    f->ended = (struct shuffle_name){
            .stage = bytes_text("orders"), .name = bytes_text("east"), .ended = 7};
    f->names = (struct shuffle_names){&f->ended, 1};
    shuffle_streams_install_placements(&f->st, f->now_ms, NULL, 0);
    settle(f);
    finish(f, 2);
    finish(f, 3);
    assert_int_equal(f->programs[1].marks, 0);
    assert_int_equal(f->programs[1].fail_code, SHUFFLE_FAIL_NODE_LOST);
}

/* ---- limits ---- */

/* Attaches a worker whose frames are discarded, and returns true unless it is refused. */
static bool is_admitted(struct fixture *f, uint32_t client)
{
    struct shuffle_streams_action action;
    char stage[16];
    char name[16];

    (void)snprintf(stage, sizeof(stage), "s%u", (client - 1) / SHUFFLE_PARTITIONS_MAX);
    (void)snprintf(name, sizeof(name), "%u/256:", (client - 1) % SHUFFLE_PARTITIONS_MAX);
    shuffle_streams_attach(&f->st, f->now_ms, client,
            &(struct shuffle_wire_attach){.role = SHUFFLE_ROLE_PARTITION,
                    .format = SHUFFLE_FORMAT_WHOLE,
                    .stage = bytes_text(stage),
                    .name = bytes_text(name),
                    .options =
                            shuffle_sink_options_parse(SHUFFLE_ROLE_PARTITION, bytes_text(name))});
    while (shuffle_streams_next(&f->st, &action)) {
    }
    return shuffle_program_find(&f->st, client) != NULL;
}

FIXTURE_TEST(a_claim_beyond_the_limit_of_the_node_is_refused)
{
    struct fixture *f = *state;

    for (uint32_t client = 1; client <= SHUFFLE_CLAIMS_MAX; client++) {
        assert_true(is_admitted(f, client));
    }
    assert_false(is_admitted(f, SHUFFLE_CLAIMS_MAX + 1));
    shuffle_streams_on_client_closed(&f->st, f->now_ms, 1);
    assert_true(is_admitted(f, SHUFFLE_CLAIMS_MAX + 1));
}
