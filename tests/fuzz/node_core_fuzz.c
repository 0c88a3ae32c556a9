/* One or two simulated nodes and a peer that knows the protocol: it gossips
 * keys, connects, greets, opens streams, starts and answers checkpoints, takes part in
 * a group, or sends arbitrary bytes, while local programs attach and send all kinds of requests. The
 * input chooses the order.
 *
 * After each step, all cores check their invariants, memory is within its budgets,
 * and each answer to a program is JSON that `weft` can show, or the text of the metrics. */
#include "tests/fuzz/expand.h"
#include "tests/sim/harness.h"

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "cli/common/show.h"
#include "gossip/wire/encode.h"
#include "node/core/cluster/member_view.h"
#include "shuffle/link/internal.h"
#include "shuffle/tables/key_owners.h"
#include "shuffle/wire/record.h"

enum {
    STEPS_MAX = 100,
    STRANGER = 3,
    GENERATION = 500, /* of the simulated peer */
    NODE_GENERATION = 1000,
    LINKS = 4,
    FRAME_BYTES = 8192,
    INSERTION_MAX = 12,
    READ_MAX = 256 << 10, /* The largest read of the TCP adaptor. */
    LONG_BYTES = FUZZ_EXPANDED_MAX + 64, /* Room for expanded bytes and the fields before them. */
    BUDGET_BYTES = 96 << 20,
    JSON_CALL = 1, /* The id of a call tells which format its answer must have. */
    METRICS_CALL = 2,
};

struct fuzz {
    bool has_disk; /* The nodes can commit, so programs use names and committing sinks. */
    bool has_groups; /* Half of the steps concern a group. */
    bool has_insertions; /* Bytes of the input are inserted into calls and control messages. */
    struct world *w;
    size_t count; /* of the nodes that run */
    struct reader r;
    struct gossip_encoder encoder;
    uint8_t datagram[GOSSIP_DATAGRAM_BYTES];
    uint64_t heartbeat;
    uint64_t version; /* of its keys */
    /* from the first node to the simulated peer; 0 = none */
    uint32_t links[LINKS];
    FILE *nowhere;
    char text[FRAME_BYTES];
    struct bytes expanded; /* The latest result of any_bytes or varied. */
};

static struct world_node *first(struct fuzz *f)
{
    return world_node_at(f->w, 1);
}

/* The time for a call into the core of a node. */
static uint64_t now_ms(struct fuzz *f, struct world_node *n)
{
    world_set_clock(f->w, n);
    return world_clock_ms(n);
}

/* Expands up to `size` bytes of the input to at most `max`. The result is valid until the next
 * call. */
static struct bytes any_bytes(struct fuzz *f, size_t size, size_t max)
{
    fuzz_free(f->expanded);
    f->expanded = fuzz_expand(fuzz_bytes(&f->r, size), max);
    return f->expanded;
}

/* Returns `json`, perhaps with bytes of the input inserted into it. A repeat among them makes one
 * of its strings or lists long. The result is valid until the next call, or that of any_bytes. */
static struct bytes varied(struct fuzz *f, const char *json)
{
    struct bytes text = bytes_text(json);
    uint8_t joined[FRAME_BYTES + INSERTION_MAX];
    struct writer w = writer_of(joined, sizeof(joined));
    size_t at;

    if (!f->has_insertions) {
        return text;
    }
    at = fuzz_below(&f->r, text.size + 1);
    writer_put(&w, bytes_of(text.data, at));
    writer_put(&w, fuzz_bytes(&f->r, INSERTION_MAX));
    writer_put(&w, bytes_skip(text, at));
    fuzz_free(f->expanded);
    f->expanded = fuzz_expand(writer_bytes(&w), FUZZ_EXPANDED_MAX);
    return f->expanded;
}

/* --- gossip of the simulated peer --- */

static struct gossip_id stranger_id(void)
{
    return (struct gossip_id){.node_id = bytes_text("node-3"),
            .generation = GENERATION,
            .addr = world_gossip_addr(STRANGER)};
}

static void say_datagram(struct fuzz *f, struct bytes datagram)
{
    struct addr from = world_gossip_addr(STRANGER);
    uint8_t *copy = fuzz_copy(datagram);

    for (uint64_t i = 1; i < STRANGER; i++) {
        struct world_node *n = world_node_at(f->w, i);

        if (n->is_up) {
            node_datagram(&n->core, now_ms(f, n), &from, bytes_of(copy, datagram.size));
            world_settle(f->w, n);
        }
    }
    free(copy);
}

static void beat(struct fuzz *f)
{
    struct gossip_digest_entry line = {
            .id = stranger_id(), .heartbeat = ++f->heartbeat, .max_version = f->version};

    gossip_encode_begin(&f->encoder, GOSSIP_V0, GOSSIP_SYN, bytes_text("weft"), f->datagram);
    (void)gossip_encode_digest_entry(&f->encoder, &line);
    say_datagram(f, gossip_encode_finish(&f->encoder));
}

/* Another member has the first node's id, or is an earlier generation of it. */
static void beat_as_twin(struct fuzz *f)
{
    struct gossip_digest_entry line = {
            .id = {.node_id = bytes_text("node-1"),
                    .generation = NODE_GENERATION - 1 + fuzz_below(&f->r, 4),
                    .addr = world_gossip_addr(STRANGER)},
            .heartbeat = ++f->heartbeat};

    if (fuzz_is(&f->r)) {
        line.id.addr = world_gossip_addr(1);
        line.max_version = fuzz_number(&f->r);
    }
    gossip_encode_begin(&f->encoder, GOSSIP_V1, GOSSIP_SYN, bytes_text("weft"), f->datagram);
    (void)gossip_encode_digest_entry(&f->encoder, &line);
    say_datagram(f, gossip_encode_finish(&f->encoder));
}

static void say_key(struct fuzz *f, const char *key, struct bytes value)
{
    struct gossip_id id = stranger_id();
    struct gossip_entry entry = {.key = bytes_text(key),
            .value = value,
            .version = f->version + 1,
            .status = fuzz_below(&f->r, 16) == 15 ? KV_DELETE : KV_SET};

    gossip_encode_begin(&f->encoder, GOSSIP_V0, GOSSIP_ACK, bytes_of(NULL, 0), f->datagram);
    (void)gossip_encode_delta(&f->encoder);
    if (gossip_encode_node(&f->encoder, &id, 0, f->version) &&
            gossip_encode_entry(&f->encoder, &entry)) {
        f->version++;
    }
    say_datagram(f, gossip_encode_finish(&f->encoder));
}

/* The keys of an active Weft member. */
static void introduce(struct fuzz *f)
{
    beat(f);
    say_key(f, "weft:protocol", bytes_text("1"));
    say_key(f, "shuffle:addr", bytes_text("10.0.0.3:7742"));
    say_key(f, "node:state", bytes_text("active"));
    say_key(f, "weft:sinks", bytes_text("{\"words\":\"1\"}"));
}

/* --- records that are possible --- */

#define REPORT_FIELDS                                                                              \
    "\"directory\":\"/w\",\"partition\":0,\"partitions\":2,\"batches\":3,\"oldest_ms\":20000,"     \
    "\"error\":\"full\",\"error_kind\":\"disk\",\"failures\":1"

static uint64_t any_id(struct fuzz *f)
{
    return 1 + fuzz_below(&f->r, STRANGER);
}

static uint64_t generation_of(struct fuzz *f, uint64_t id)
{
    if (fuzz_below(&f->r, 8) == 7) {
        return fuzz_number(&f->r);
    }
    return id == STRANGER ? GENERATION : NODE_GENERATION;
}

static uint64_t near(struct fuzz *f, uint64_t known)
{
    size_t how = fuzz_below(&f->r, 8);

    return how == 7 ? fuzz_number(&f->r) : known + how % 3;
}

static const char *announcement(struct fuzz *f)
{
    static const uint64_t all[] = {1, 2, STRANGER};
    const struct checkpoint *c = &first(f)->core.checkpoint;
    const struct bytes words = bytes_text("words");
    uint64_t ids[3];
    uint64_t generations[3];
    uint8_t packed[SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct shuffle_sink_id sink = {STRANGER, GENERATION, 1};
    struct shuffle_cut_placement place = {.stage = words};
    struct control_asked asked = {any_id(f), near(f, 0)};
    struct control_announcement a = {.phase = (enum checkpoint_phase)fuzz_below(&f->r, 3),
            .epoch = near(f, c->epoch),
            .is_weft = fuzz_below(&f->r, 8) != 7,
            .leader = any_id(f),
            .attempt = near(f, c->participant.attempt.attempt),
            .members = ids,
            .generations = generations,
            .rotate = &words,
            .rotate_count = fuzz_below(&f->r, 2),
            .left_ms = 7000,
            .asked = &asked,
            .asked_count = fuzz_below(&f->r, 2),
            .placements = &place,
            .placements_count = fuzz_below(&f->r, 2),
            .reason = bytes_text("it was not to be")};
    size_t mask = fuzz_below(&f->r, 8);

    for (size_t i = 0; i < 3; i++) {
        if ((mask >> i & 1) == 0) {
            ids[a.members_count] = all[i];
            generations[a.members_count++] = generation_of(f, all[i]);
        }
    }
    a.generation = generation_of(f, a.leader);
    a.checkpoint_id = checkpoint_attempt_id(a.leader, a.generation, a.epoch);
    shuffle_wire_put_sink(&w, &sink);
    place.sinks = (struct shuffle_wire_sinks){.epoch = a.epoch, .packed = writer_bytes(&w)};
    return control_write_announcement(&a, f->text, sizeof(f->text)) == 0 ? f->text : "";
}

static const char *acknowledgement(struct fuzz *f)
{
    const struct control_announcement *at = &first(f)->core.checkpoint.lead.attempt;
    struct shuffle_member_sink sink = {bytes_text("words"), near(f, 0), false};
    struct control_ack ack = {.epoch = near(f, at->epoch) - fuzz_below(&f->r, 2),
            .ok = fuzz_below(&f->r, 4) != 3,
            .is_weft = fuzz_below(&f->r, 8) != 7,
            .checkpoint_id = at->checkpoint_id,
            .leader = at->leader,
            .attempt = at->attempt,
            .sinks = &sink,
            .sinks_count = fuzz_below(&f->r, 2)};

    ack.has_error = !ack.ok;
    ack.error = bytes_text("no");
    return control_write_ack(&ack, f->text, sizeof(f->text)) == 0 ? f->text : "";
}

static const char *request(struct fuzz *f)
{
    const struct bytes words = bytes_text("words");
    struct control_request request = {.why = (enum control_why)fuzz_below(&f->r, 8),
            .stages = &words,
            .stages_count = fuzz_below(&f->r, 2),
            .asked = near(f, 0),
            .leader = any_id(f),
            .epoch = near(f, first(f)->core.checkpoint.epoch)};

    request.generation = generation_of(f, request.leader);
    return control_write_request(&request, f->text, sizeof(f->text)) == 0 ? f->text : "";
}

static void gossip(struct fuzz *f)
{
    switch (fuzz_below(&f->r, 14)) {
    case 0:
        introduce(f);
        break;
    case 1:
        beat(f);
        break;
    case 2:
        say_key(f, "control:barrier", bytes_text(announcement(f)));
        break;
    case 3:
        say_key(f, "control:barrier-ack", bytes_text(acknowledgement(f)));
        break;
    case 4:
        say_key(f, "node:state", bytes_text(fuzz_is(&f->r) ? "draining" : "active"));
        break;
    case 5:
        say_key(f, "weft:place:words",
                bytes_text("{\"epoch\":\"0\",\"sinks\":[[\"3\",\"500\","
                           "\"1\"]]}"));
        break;
    case 6:
        say_key(f, "weft:sinks", any_bytes(f, 64, GOSSIP_DATAGRAM_BYTES));
        break;
    case 7:
        say_key(f, "weft:epoch", any_bytes(f, 24, GOSSIP_DATAGRAM_BYTES));
        break;
    case 8:
        say_key(f, "shuffle:addr", any_bytes(f, 24, GOSSIP_DATAGRAM_BYTES));
        break;
    case 9:
        say_datagram(f, any_bytes(f, 255, GOSSIP_DATAGRAM_BYTES));
        break;
    case 10:
        beat_as_twin(f);
        break;
    case 11: /* a LaminarDB member, from now on */
        say_key(f, "weft:protocol", bytes_text("0"));
        break;
    case 12: {
        const char *key = fuzz_is(&f->r) ? "load:backlog" : "load:faults";

        say_key(f, key,
                fuzz_is(&f->r) ? bytes_text("[{\"stage\":\"words\"," REPORT_FIELDS "}]")
                               : any_bytes(f, 128, GOSSIP_DATAGRAM_BYTES));
        break;
    }
    case 13:
        say_key(f, fuzz_is(&f->r) ? "load:forget:words" : "load:forget:words/0", bytes_text("1"));
        break;
    }
}

/* --- connections of the simulated peer --- */

static void say_bytes(struct fuzz *f, size_t link, struct bytes bytes)
{
    struct world_node *n = first(f);

    while (bytes.size > 0 && f->links[link] != 0 && n->is_up) {
        struct bytes read = bytes_of(bytes.data, MIN(bytes.size, READ_MAX));

        shuffle_pool_received(&n->core.pool, now_ms(f, n), f->links[link], read);
        world_settle(f->w, n);
        bytes = bytes_skip(bytes, read.size);
    }
}

static void say_frame(struct fuzz *f, size_t link, uint8_t tag, struct bytes payload)
{
    size_t size = FRAME_HEADER_BYTES + payload.size;
    struct writer w = writer_of(xmalloc(size), size);

    writer_u32be(&w, 1 + (uint32_t)payload.size);
    writer_u8(&w, tag);
    writer_put(&w, payload);
    assert(!w.failed);
    say_bytes(f, link, writer_bytes(&w));
    free(w.data);
}

static void say_greeting(struct fuzz *f, size_t link, uint8_t tag)
{
    struct shuffle_wire_greet greet = {.version = 1,
            .highest_version = 1,
            .own_id = STRANGER,
            .own_generation = GENERATION,
            .remote_id = 1,
            .remote_generation = NODE_GENERATION,
            .hash = 1,
            .vnodes = 256,
            .cluster = bytes_text("weft")};
    uint8_t payload[128];
    struct writer w = writer_of(payload, sizeof(payload));

    if (tag == SHUFFLE_TAG_INTRODUCE) { /* The greeting is the rest of that frame. */
        shuffle_wire_encode(
                &w, tag, &(struct shuffle_wire_introduce){.address = bytes_text("192.0.2.7:7741")});
    }
    shuffle_wire_encode(&w, SHUFFLE_TAG_GREET, &greet);
    say_frame(f, link, tag, writer_bytes(&w));
}

static void connect_to(struct fuzz *f, size_t link, unsigned choice)
{
    struct addr from = world_shuffle_addr(STRANGER);
    uint8_t payload[8];
    struct writer w = writer_of(payload, sizeof(payload));

    if (f->links[link] != 0 || shuffle_pool_accepted(&first(f)->core.pool, now_ms(f, first(f)),
                                       &from, &f->links[link]) != 0) {
        return;
    }
    world_settle(f->w, first(f));
    writer_u64le(&w, STRANGER);
    say_frame(f, link, SHUFFLE_TAG_HELLO, writer_bytes(&w));
    if (choice % 4 != 3) {
        say_greeting(f, link, SHUFFLE_TAG_GREET);
    } else if (choice == 7) {
        say_greeting(f, link, SHUFFLE_TAG_INTRODUCE);
    }
}

/* Takes the node's attempts to connect to the peer out of the simulated network, and
 * accepts them. */
static void answer_attempts(struct fuzz *f)
{
    struct world_node *n = first(f);

    for (size_t link = 0; link < LINKS; link++) {
        struct world_endpoint *end = n->ends;

        while (end != NULL && (end->state != WORLD_END_CONNECTING ||
                                      world_peer_endpoint(end)->address != STRANGER)) {
            end = end->next;
        }
        if (end != NULL && f->links[link] == 0) {
            f->links[link] = end->link;
            world_discard_endpoint(f->w, end);
            shuffle_pool_connected(&n->core.pool, now_ms(f, n), f->links[link]);
            world_settle(f->w, n);
        }
    }
}

static struct bytes open_of(struct fuzz *f, struct writer *w)
{
    uint8_t packed[2 * SHUFFLE_SINK_BYTES];
    struct writer sinks = writer_of(packed, sizeof(packed));
    struct shuffle_sink_id ours = {1, NODE_GENERATION, 1 + fuzz_below(&f->r, 2)};
    struct shuffle_sink_id theirs = {STRANGER, GENERATION, 1};
    struct shuffle_wire_open open = {.stream = 1 + (uint32_t)fuzz_below(&f->r, 3),
            .source = {STRANGER, GENERATION, 1},
            .format = SHUFFLE_FORMAT_WHOLE,
            .stage = bytes_text("words")};

    shuffle_wire_put_sink(&sinks, &ours);
    if (fuzz_is(&f->r)) {
        shuffle_wire_put_sink(&sinks, &theirs);
    }
    open.sinks = (struct shuffle_wire_sinks){.epoch = 0, .packed = writer_bytes(&sinks)};
    open.placement_id = shuffle_placement_id(256, &open.sinks);
    shuffle_wire_encode(w, SHUFFLE_TAG_OPEN, &open);
    return writer_bytes(w);
}

static struct bytes data_of(struct fuzz *f, struct writer *w)
{
    shuffle_wire_encode_data_head(w, 1 + (uint32_t)fuzz_below(&f->r, 3), fuzz_below(&f->r, 8));
    for (size_t n = fuzz_below(&f->r, 4); n > 0; n--) {
        writer_u32le(w, 3);
        writer_put(w, bytes_text("one"));
    }
    return writer_bytes(w);
}

static struct bytes mark_of(struct fuzz *f, struct writer *w)
{
    const struct checkpoint *c = &first(f)->core.checkpoint;
    struct shuffle_wire_mark mark = {.stream = 1 + (uint32_t)fuzz_below(&f->r, 3),
            .records_before = fuzz_below(&f->r, 8),
            .cut_id = fuzz_is(&f->r) ? c->participant.cut_id : 0,
            .epoch = near(f, c->participant.attempt.epoch),
            .flags = fuzz_below(&f->r, 4)};

    shuffle_wire_encode(w, SHUFFLE_TAG_MARK, &mark);
    return writer_bytes(w);
}

static struct bytes numbers_of(struct fuzz *f, uint8_t tag, struct writer *w)
{
    const struct checkpoint *c = &first(f)->core.checkpoint;
    uint32_t stream = 1 + (uint32_t)fuzz_below(&f->r, 3);

    if (tag == SHUFFLE_TAG_GRANT) {
        struct shuffle_wire_grant grant = {.stream = stream,
                .taken = near(f, 0),
                .limit = near(f, 1000),
                .is_paused = fuzz_below(&f->r, 4) == 0};

        shuffle_wire_encode(w, SHUFFLE_TAG_GRANT, &grant);
    } else if (tag == SHUFFLE_TAG_DONE) {
        struct shuffle_wire_done done = {stream, near(f, 0)};

        shuffle_wire_encode(w, SHUFFLE_TAG_DONE, &done);
    } else if (tag == SHUFFLE_TAG_FAIL) {
        struct shuffle_wire_fail fail = {.stream = stream,
                .taken = near(f, 0),
                .code = (uint8_t)(1 + fuzz_below(&f->r, 5)),
                .text = bytes_text("gone")};

        shuffle_wire_encode(w, SHUFFLE_TAG_FAIL, &fail);
    } else if (tag == SHUFFLE_TAG_OPENED) {
        struct shuffle_wire_opened opened = {
                .stream = stream, .code = (uint8_t)fuzz_below(&f->r, 2), .limit = 1 << 18};

        shuffle_wire_encode(w, SHUFFLE_TAG_OPENED, &opened);
    } else {
        struct shuffle_wire_barrier barrier = {
                .cut_id = fuzz_is(&f->r) ? c->participant.cut_id : near(f, 0),
                .epoch = near(f, c->participant.attempt.epoch)};

        shuffle_wire_encode(w, SHUFFLE_TAG_BARRIER, &barrier);
    }
    return writer_bytes(w);
}

static void say_control(struct fuzz *f, size_t link)
{
    struct shuffle_wire_control control = {.kind = (uint8_t)(1 + fuzz_below(&f->r, 3))};
    static uint8_t payload[LONG_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));

    switch (control.kind) {
    case SHUFFLE_CONTROL_ANNOUNCEMENT:
        control.text = varied(f, announcement(f));
        break;
    case SHUFFLE_CONTROL_ACK:
        control.text = varied(f, acknowledgement(f));
        break;
    default:
        control.text = varied(f, request(f));
        break;
    }
    shuffle_wire_encode(&w, SHUFFLE_TAG_CONTROL, &control);
    if (!w.failed) {
        say_frame(f, link, SHUFFLE_TAG_CONTROL, writer_bytes(&w));
    }
}

static void say(struct fuzz *f, size_t link)
{
    static const uint8_t numbers[] = {SHUFFLE_TAG_GRANT, SHUFFLE_TAG_DONE, SHUFFLE_TAG_FAIL,
            SHUFFLE_TAG_OPENED, SHUFFLE_TAG_BARRIER};
    static uint8_t payload[LONG_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));
    uint8_t tag;

    switch (fuzz_below(&f->r, 10)) {
    case 0:
        say_greeting(f, link, SHUFFLE_TAG_WELCOME);
        break;
    case 1:
        say_frame(f, link, SHUFFLE_TAG_OPEN, open_of(f, &w));
        break;
    case 2:
        say_frame(f, link, SHUFFLE_TAG_DATA, data_of(f, &w));
        break;
    case 3:
        say_frame(f, link, SHUFFLE_TAG_MARK, mark_of(f, &w));
        break;
    case 4:
    case 5:
        tag = numbers[fuzz_below(&f->r, sizeof(numbers))];
        say_frame(f, link, tag, numbers_of(f, tag, &w));
        break;
    case 6:
    case 7:
        say_control(f, link);
        break;
    case 8:
        say_bytes(f, link, any_bytes(f, 64, FUZZ_EXPANDED_MAX));
        break;
    case 9:
        writer_u32le(&w, (uint32_t)fuzz_below(&f->r, 256));
        writer_put(&w, any_bytes(f, 64, FUZZ_EXPANDED_MAX));
        say_frame(f, link, SHUFFLE_TAG_VNODE_DATA, writer_bytes(&w));
        break;
    }
}

static void hang_up(struct fuzz *f, size_t link)
{
    if (f->links[link] != 0) {
        shuffle_pool_closed(&first(f)->core.pool, now_ms(f, first(f)), f->links[link], NULL);
        f->links[link] = 0;
        world_settle(f->w, first(f));
    }
}

/* Reads the node's output to the peer; closed links are no longer used. */
static void read_links(struct fuzz *f)
{
    struct shuffle_pool *pool = &first(f)->core.pool;
    struct bytes pieces[8];

    for (size_t i = 0; i < LINKS && first(f)->is_up; i++) {
        size_t count;

        if (f->links[i] != 0 && shuffle_link_find(pool, f->links[i]) == NULL) {
            f->links[i] = 0;
        }
        while (f->links[i] != 0 && first(f)->is_up &&
                (count = shuffle_pool_output(pool, f->links[i], pieces, 8, 1 << 16)) > 0) {
            size_t bytes = 0;

            for (size_t k = 0; k < count; k++) {
                fuzz_touch(pieces[k]);
                bytes += pieces[k].size;
            }
            shuffle_pool_written(pool, now_ms(f, first(f)), f->links[i], bytes);
            world_settle(f->w, first(f));
        }
    }
}

/* --- local programs --- */

/* The simulator only carries its bytes. */
static struct world_program *add_program(struct fuzz *f, struct world_node *n)
{
    struct world_program *c = world_add_program(f->w, WORLD_CALLER, n->number, "");

    c->hangs = true;
    return c;
}

static void call(struct fuzz *f, struct world_node *n)
{
    static const char *const calls[] = {"{\"cmd\":\"members\"}", "{\"cmd\":\"members\",\"wait\":3}",
            "{\"cmd\":\"info\"}", "{\"cmd\":\"health\"}", "{\"cmd\":\"barrier\"}",
            "{\"cmd\":\"checkpoints\"}", "{\"cmd\":\"leave\"}",
            "{\"cmd\":\"kv_get\",\"key\":\"node:state\",\"node\":\"3\"}",
            "{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":\"b\",\"ttl\":true}",
            "{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":\"c\"}",
            "{\"cmd\":\"kv_del\",\"key\":\"a\"}", "{\"cmd\":\"kv_ls\",\"all\":true,\"dead\":true}",
            "{\"cmd\":\"kv_watch\",\"prefix\":\"\"}",
            "{\"cmd\":\"forget_source\",\"stage\":\"words\",\"name\":\"a\"}",
            "{\"cmd\":\"forget_partition\",\"stage\":\"words\",\"partition\":0}",
            "{\"cmd\":\"forget_stage\",\"stage\":\"words\"}",
            "{\"cmd\":\"owner\",\"stage\":\"words\",\"key\":\"one\"}",
            "{\"cmd\":\"forget_node\",\"nodes\":[\"2\",\"3\"],\"force\":true}",
            "{\"cmd\":\"pipeline\"}", "{\"cmd\":\"metrics\"}", "{\"cmd\":\"events\"}",
            "{\"cmd\":\"status\"," REPORT_FIELDS ",\"key\":\"words\"}",
            "{\"cmd\":\"status\",\"key\":\"words\",\"directory\":\"/w\",\"is_final\":true}"};
    const char *json = calls[fuzz_below(&f->r, COUNT_OF(calls))];
    struct shuffle_wire_call call = {.id = JSON_CALL, .json = varied(f, json)};

    if (strstr(json, "metrics") != NULL) {
        call.id = METRICS_CALL;
    }
    world_put(f->w, add_program(f, n), SHUFFLE_TAG_CALL, &call);
}

static void attach(struct fuzz *f, struct world_node *n)
{
    /* The names of committing sinks: no partition, valid partitions, and invalid ones. */
    static const char *const names[] = {
            "", "", "0/1:", "0/2:", "1/2:3.+1", "255/256:", "2/2:", "0/"};
    bool is_laminar = fuzz_below(&f->r, 3) == 2;
    struct shuffle_wire_attach attach = {
            .role = fuzz_is(&f->r) ? SHUFFLE_ROLE_SOURCE : SHUFFLE_ROLE_SINK,
            .format = is_laminar ? SHUFFLE_FORMAT_LAMINAR : SHUFFLE_FORMAT_WHOLE,
            .want = 1 + (uint32_t)fuzz_below(&f->r, 2),
            .stage = bytes_text(is_laminar ? "laminar" : "words")};

    if (f->has_disk && !is_laminar && attach.role == SHUFFLE_ROLE_SOURCE) {
        attach.name = bytes_text("a");
    } else if (f->has_disk && !is_laminar) {
        const char *name = names[fuzz_below(&f->r, COUNT_OF(names))];

        attach.role = name[0] == '\0' ? SHUFFLE_ROLE_COMMITTING_SINK : SHUFFLE_ROLE_PARTITION;
        attach.name = bytes_text(name);
    }
    world_put(f->w, add_program(f, n), SHUFFLE_TAG_ATTACH, &attach);
}

/* A record in the words of the stage: for a key, or for a LaminarDB peer. */
static void put_record(struct fuzz *f, struct writer *w)
{
    struct bytes body = bytes_text(fuzz_is(&f->r) ? "one" : "two");

    if (fuzz_below(&f->r, 3) == 2) {
        shuffle_record_put_laminar_head(w, STRANGER, (uint32_t)fuzz_below(&f->r, 256), body.size);
    } else {
        writer_u32le(w, (uint32_t)body.size);
    }
    writer_put(w, body);
}

static void say_locally(struct fuzz *f, struct world_program *c)
{
    static uint8_t payload[LONG_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));
    static const uint8_t numbers[] = {SHUFFLE_TAG_GRANT, SHUFFLE_TAG_DONE, SHUFFLE_TAG_FAIL};
    uint8_t tag = numbers[fuzz_below(&f->r, sizeof(numbers))];

    switch (fuzz_below(&f->r, 5)) {
    case 0:
        shuffle_wire_encode_data_head(&w, 0, fuzz_below(&f->r, 8));
        put_record(f, &w);
        world_put_frame(f->w, c, SHUFFLE_TAG_DATA, writer_bytes(&w));
        break;
    case 1:
        world_put_frame(f->w, c, SHUFFLE_TAG_MARK, mark_of(f, &w));
        break;
    case 2:
        world_put_frame(f->w, c, tag, numbers_of(f, tag, &w));
        break;
    case 3:
        world_bytes_add(&c->to_node, any_bytes(f, 64, FUZZ_EXPANDED_MAX));
        world_wake(f->w, world_node_at(f->w, c->node));
        break;
    case 4:
        writer_u64le(&w, fuzz_below(&f->r, 8));
        writer_put(&w, any_bytes(f, SHUFFLE_POSITION_MAX + 1, FUZZ_EXPANDED_MAX));
        world_put_frame(f->w, c, SHUFFLE_TAG_POSITION, writer_bytes(&w));
        break;
    }
}

static void play_program(struct fuzz *f, struct world_node *n)
{
    struct world_program *c = world_client(n, (uint32_t)fuzz_below(&f->r, 6));
    bool has_room = n->is_up && world_client(n, LOCAL_CLIENTS_MAX / 2) == NULL;
    size_t choice = fuzz_below(&f->r, 6);

    if (choice < 2 && has_room) {
        call(f, n);
    } else if (choice == 2 && has_room) {
        attach(f, n);
    } else if (choice == 3 && c != NULL) {
        world_kill_program(f->w, c->number);
    } else if (choice > 3 && c != NULL && c->is_read) {
        say_locally(f, c);
    }
}

/* Every answer that is whole in its frame is shown. */
static const struct columns_style plain = {0};
static const struct columns_style coloured = {.is_coloured = true, .width = 80};

static void show(struct fuzz *f, struct bytes json)
{
    struct json_object *object = json_parse(json);

    assert(object != NULL);
    (void)json_object_put(object);
    show_answer(show_members, json, &coloured, f->nowhere);
    show_answer(show_info, json, &plain, f->nowhere);
    show_answer(show_keys, json, &coloured, f->nowhere);
    show_answer(show_value, json, &plain, f->nowhere);
    show_answer(show_health, json, &plain, f->nowhere);
    show_answer(show_barrier, json, &plain, f->nowhere);
    show_answer(show_checkpoints, json, &plain, f->nowhere);
    rewind(f->nowhere);
}

static void read_answers(struct fuzz *f, struct world_program *c)
{
    struct shuffle_wire_result result;
    struct frame frame;
    size_t size;

    while (frame_peek(byte_queue_peek(&c->from_node), &frame, &size) == FRAME_WHOLE) {
        if (frame.tag == SHUFFLE_TAG_RESULT) {
            assert(shuffle_wire_decode(frame.tag, frame.payload, &result));
            if (result.id == METRICS_CALL && result.exit == 0) {
                assert(bytes_starts_with(result.json, bytes_text("# HELP ")));
            } else {
                show(f, result.json);
            }
        }
        world_bytes_drop(&c->from_node, size);
    }
}

/* --- groups --- */

/* Returns the expected value most of the time. */
static uint64_t mostly(struct fuzz *f, uint64_t expected)
{
    return fuzz_below(&f->r, 8) == 7 ? fuzz_number(&f->r) : expected;
}

static struct shuffle_wire_meet any_meet(struct fuzz *f)
{
    struct shuffle_wire_meet meet = {.id = mostly(f, 0)};

    meet.kind = (uint8_t)fuzz_below(&f->r, SHUFFLE_MEET_FINAL + 2);
    return meet;
}

static struct bytes any_records(struct fuzz *f)
{
    static const uint8_t zeros[FRAME_BYTES - 64];

    return fuzz_is(&f->r) ? bytes_of(zeros, sizeof(zeros)) : any_bytes(f, 16, FUZZ_EXPANDED_MAX);
}

/* The peer sends a frame that is close to what the first node expects. */
static void say_to_group(struct fuzz *f, size_t link)
{
    const struct shuffle_group *g = first(f)->core.groups.first;
    const struct shuffle_group_member *peer =
            g == NULL ? NULL : shuffle_group_find_member(g, STRANGER);
    uint8_t tag = (uint8_t)(SHUFFLE_TAG_GROUP_DATA + fuzz_below(&f->r, 4));
    uint64_t run = mostly(f, g == NULL ? 0 : g->run);
    uint64_t number = mostly(f, peer == NULL ? 0 : peer->channel.in.count);
    static uint8_t payload[LONG_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));

    if (tag == SHUFFLE_TAG_GROUP_DATA) {
        shuffle_wire_encode(
                &w, tag, &(struct shuffle_wire_group_data){run, number, any_records(f)});
    } else if (tag == SHUFFLE_TAG_GROUP_MARK) {
        shuffle_wire_encode(&w, tag, &(struct shuffle_wire_group_mark){run, number, any_meet(f)});
    } else if (tag == SHUFFLE_TAG_GROUP_GRANT) {
        struct shuffle_wire_group_grant grant = {.run = run, .ticket = g == NULL ? 0 : g->ticket};

        grant.taken = mostly(f, peer == NULL ? 0 : peer->channel.out.count);
        grant.window = (uint32_t)mostly(f, SHUFFLE_CHANNEL_WINDOW_MIN);
        shuffle_wire_encode(&w, tag, &grant);
    } else {
        writer_u64le(&w, run);
        writer_put(&w, any_bytes(f, 255, FUZZ_EXPANDED_MAX));
    }
    say_frame(f, link, tag, writer_bytes(&w));
}

static void say_as_member(struct fuzz *f, struct world_node *n)
{
    const struct shuffle_group *g = n->is_up ? n->core.groups.first : NULL;
    struct world_program *c =
            g == NULL || g->client == 0 ? NULL : world_client(n, node_client_of(g->client));

    if (c != NULL && fuzz_is(&f->r)) {
        struct shuffle_wire_meet meet = any_meet(f);

        world_put(f->w, c, SHUFFLE_TAG_MEET, &meet);
    } else if (c != NULL) {
        struct shuffle_wire_records records = {.rank = (uint32_t)fuzz_below(&f->r, STRANGER + 1)};

        records.records = any_records(f);
        world_put(f->w, c, SHUFFLE_TAG_RECORDS, &records);
    }
}

static void attach_member(struct fuzz *f, struct world_node *n)
{
    const struct shuffle_wire_attach attach = {.role = SHUFFLE_ROLE_MEMBER,
            .format = SHUFFLE_FORMAT_WHOLE,
            .want = (uint32_t)mostly(f, f->count + 1),
            .stage = bytes_text("ranks")};

    if (n->is_up && world_client(n, LOCAL_CLIENTS_MAX / 2) == NULL) {
        world_put(f->w, add_program(f, n), SHUFFLE_TAG_ATTACH, &attach);
    }
}

static void publish_member(struct fuzz *f)
{
    (void)snprintf(f->text, sizeof(f->text), "%zu %zu", f->count + 1, fuzz_below(&f->r, 4));
    say_key(f, NODE_GROUP_PREFIX "ranks",
            fuzz_is(&f->r) ? any_bytes(f, 48, GOSSIP_DATAGRAM_BYTES) : bytes_text(f->text));
}

static void play_group(struct fuzz *f, struct world_node *n, size_t link)
{
    size_t choice = fuzz_below(&f->r, 8);

    if (choice == 0) {
        attach_member(f, n);
    } else if (choice == 1) {
        publish_member(f);
    } else if (choice < 5) {
        say_to_group(f, link);
    } else {
        say_as_member(f, n);
    }
}

/* --- a run --- */

static void check(struct world_node *n)
{
    struct error reason;

    if (!n->is_up) {
        return;
    }
    gossip_check(&n->core.gossip);
    shuffle_pool_check(&n->core.pool);
    shuffle_streams_check(&n->core.streams);
    shuffle_groups_check(&n->core.groups);
    checkpoint_check(&n->core.checkpoint);
    assert(n->core.budget.used_bytes <= BUDGET_BYTES);
    assert(n->core.own.count <= 2 * NODE_QUEUED_ACTIONS_MAX);
    (void)node_is_healthy(&n->core, &reason);
}

static void settle(struct fuzz *f, uint64_t ms)
{
    for (int i = 0; i < 2; i++) {
        world_run(f->w, i == 0 ? 1 : ms);
        answer_attempts(f);
        read_links(f);
    }
    for (uint64_t i = 1; i < STRANGER; i++) {
        check(world_node_at(f->w, i));
    }
    for (size_t i = 0; i < world_programs(f->w); i++) {
        read_answers(f, world_program(f->w, i));
    }
}

static void stop(struct fuzz *f, const struct world_node *n)
{
    if (n->is_up) {
        world_apply(f->w, n->number, WORLD_STOP);
    }
}

static void step(struct fuzz *f)
{
    static const uint64_t ms[] = {0, 1, 100, 500, 500, 2000, 9000};
    struct world_node *n = world_node_at(f->w, 1 + fuzz_below(&f->r, f->count));
    size_t link = fuzz_below(&f->r, LINKS);
    uint64_t pause_ms = 0;

    if (f->has_groups && fuzz_is(&f->r)) {
        play_group(f, n, link);
        settle(f, 1);
        return;
    }
    switch (fuzz_below(&f->r, 12)) {
    case 0:
        pause_ms = ms[fuzz_below(&f->r, 7)];
        break;
    case 1:
        pause_ms = 500;
        beat(f);
        break;
    case 2:
    case 3:
        gossip(f);
        break;
    case 4:
        connect_to(f, link, (unsigned)fuzz_below(&f->r, 8));
        break;
    case 5:
    case 6:
    case 7:
        say(f, link);
        break;
    case 8:
        if (fuzz_below(&f->r, 8) == 7) {
            stop(f, n);
        } else if (fuzz_below(&f->r, 2) == 1) {
            hang_up(f, link);
        }
        break;
    default:
        play_program(f, n);
        break;
    }
    settle(f, pause_ms);
}

/* The peer is the third host of the world. It has no process there, so its system
 * refuses connections; those to a lost host wait for answer_attempts. */
static void start(struct fuzz *f)
{
    uint8_t how = reader_u8(&f->r);

    f->count = 1 + how % 2;
    f->has_groups = (how & 0x18) == 0x10;
    f->has_insertions = (how & 0x26) == 0x26;
    f->has_disk = (how & 0x40) != 0;
    f->w = world_open(&(struct world_options){.nodes = STRANGER, .has_disk = f->has_disk});
    f->w->has_forger = true;
    world_node_at(f->w, STRANGER)->is_lost = (how & 0x80) != 0;
    for (uint64_t i = 1; i <= STRANGER; i++) {
        world_hold(f->w, i);
    }
    for (uint64_t i = 1; i <= f->count; i++) {
        struct world_node *n = world_node_at(f->w, i);

        n->settings.generation = NODE_GENERATION;
        n->settings.memory_budget_bytes = BUDGET_BYTES;
        n->settings.checkpoint.interval_ms = 500 * fuzz_below(&f->r, 2);
        world_set_seed(f->w, i, f->count + 1 - i);
        world_start_process(f->w, n);
    }
    settle(f, 2500);
    introduce(f);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz *f = calloc(1, sizeof(*f));

    assert(f != NULL);
    gossip_encoder_init(&f->encoder);
    f->nowhere = fopen("/dev/null", "w");
    assert(f->nowhere != NULL);
    f->r = reader_of(bytes_of(data, size));
    start(f);
    for (size_t i = 0; i < STEPS_MAX && fuzz_continues(&f->r) && first(f)->is_up; i++) {
        step(f);
    }
    world_free(f->w);
    fuzz_free(f->expanded);
    (void)fclose(f->nowhere);
    gossip_encoder_close(&f->encoder);
    free(f);
    return 0;
}
