/* A node can decode every control message that it can encode. The messages here are as dense or as
 * long as they can be: each list is empty or full, and names and numbers are all of the shortest
 * or all of the longest kind. */
#include "base/macros.h"
#include "base/prng.h"
#include "commit/wire/epoch_message.h"
#include "shuffle/control/control_json.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"

TEST_SET(sanitized);

enum {
    MEMBERS_MAX = 4096,
    /* The number of sinks that all placements of a message share. */
    SINKS_TOTAL = SHUFFLE_SINKS_MAX,
    LIST_MAX = CONTROL_NAMES_MAX + 1,
};

/* The elements from which messages take their lists. */
struct parts {
    struct prng prng;
    /* The bits of this number choose which lists are full. The other lists are empty. */
    uint64_t full_lists;
    uint64_t number;
    struct bytes reason;
    char stage_texts[LIST_MAX][SHUFFLE_STAGE_MAX + 1];
    uint8_t filler[SHUFFLE_REASON_BYTES];
    uint8_t zeros[SHUFFLE_PARTITIONS_MAX];
    uint8_t packed[SINKS_TOTAL * SHUFFLE_SINK_BYTES];
    uint64_t ids[MEMBERS_MAX];
    struct control_asked asked[MEMBERS_MAX];
    struct control_node nodes[MEMBERS_MAX];
    struct bytes stages[LIST_MAX];
    struct shuffle_member_sink sinks[LIST_MAX];
    struct shuffle_cut_placement placements[LIST_MAX];
    struct stage_reason waits[LIST_MAX];
    struct control_stage_number lagging[LIST_MAX];
    struct shuffle_name names[LIST_MAX];
    struct shuffle_partition partitions[LIST_MAX];
    struct control_memory memory;
    char text[SHUFFLE_FRAME_MAX];
    char again[SHUFFLE_FRAME_MAX];
};

/* Returns a distinct name for each index. Short names have one or two characters. */
static struct bytes make_stage(char text[static SHUFFLE_STAGE_MAX + 1], size_t index, bool is_long)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
    const size_t base = sizeof(letters) - 1;

    memset(text, is_long ? '_' : '\0', SHUFFLE_STAGE_MAX);
    text[0] = letters[index % base];
    if (index >= base) {
        text[1] = letters[index / base];
    }
    return bytes_text(text);
}

static void fill_members(struct parts *p, bool is_long)
{
    struct writer packed = writer_of(p->packed, sizeof(p->packed));

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        p->ids[i] = i + 1 + (is_long ? UINT64_MAX - MEMBERS_MAX : 0);
        p->asked[i] = (struct control_asked){p->ids[i], p->number};
        p->nodes[i] = (struct control_node){.id = p->ids[i], .disk = p->number};
        shuffle_wire_put_sink(&packed, &(struct shuffle_sink_id){p->ids[i], p->number, p->number});
    }
}

static void fill_stages(struct parts *p, bool is_long)
{
    const uint64_t n = p->number;
    const size_t sinks_count = is_long ? SINKS_TOTAL / CONTROL_STAGES_MAX : 1;

    for (size_t i = 0; i < LIST_MAX; i++) {
        struct bytes stage = make_stage(p->stage_texts[i], i, is_long);

        p->stages[i] = stage;
        p->sinks[i] = (struct shuffle_member_sink){.stage = stage, .number = n};
        p->placements[i] = (struct shuffle_cut_placement){stage,
                {.epoch = n, .packed = bytes_of(p->packed, sinks_count * SHUFFLE_SINK_BYTES)}};
        p->waits[i] = (struct stage_reason){
                .stage = stage, .text = bytes_of(p->filler, is_long ? STAGE_REASON_BYTES - 1 : 0)};
        p->lagging[i] = (struct control_stage_number){stage, n};
        p->names[i] = (struct shuffle_name){stage, stage, n, n, n, n, n,
                bytes_of(p->filler, is_long ? SHUFFLE_POSITION_MAX : 0), n, n, n, is_long, is_long,
                false};
        p->partitions[i] = (struct shuffle_partition){
                .count = is_long ? SHUFFLE_PARTITIONS_MAX : 1, .holder = {n, n, n}, .epoch = n};
        memcpy(p->partitions[i].stage, stage.data, stage.size);
    }
}

static struct parts *open_parts(uint64_t seed, bool is_long)
{
    struct parts *p = calloc(1, sizeof(*p));

    assert_non_null(p);
    prng_init(&p->prng, seed);
    p->number = is_long ? UINT64_MAX : 1;
    memset(p->filler, '"', sizeof(p->filler));
    p->reason = bytes_of(p->filler, is_long ? SHUFFLE_REASON_BYTES - 1 : 0);
    fill_members(p, is_long);
    fill_stages(p, is_long);
    return p;
}

static void close_parts(struct parts *p)
{
    control_memory_close(&p->memory);
    free(p);
}

/* Returns the length of the list with that number: 0 or `max`. */
static size_t length_of(const struct parts *p, unsigned list, size_t max)
{
    return (p->full_lists >> list & 1) != 0 ? max : 0;
}

/* Encodes the message, decodes it with fresh memory, and checks that the result encodes to the same
 * text. */
#define ASSERT_ROUND_TRIP(p, kind, message)                                                        \
    do {                                                                                           \
        struct control_##kind decoded;                                                             \
                                                                                                   \
        control_memory_close(&(p)->memory);                                                        \
        assert_int_equal(control_write_##kind(message, (p)->text, sizeof((p)->text)), 0);          \
        assert_true(control_read_##kind(&(p)->memory, bytes_text((p)->text), &decoded));           \
        assert_int_equal(control_write_##kind(&decoded, (p)->again, sizeof((p)->again)), 0);       \
        assert_true(strcmp((p)->text, (p)->again) == 0);                                           \
    } while (0)

static struct epoch_roster make_roster(const struct parts *p)
{
    const size_t voters_count = length_of(p, 0, CONTROL_VOTERS_MAX);

    return (struct epoch_roster){.history = voters_count > 0 ? p->number : 0,
            .voters = p->nodes,
            .voters_count = voters_count,
            .leaving = p->nodes,
            .leaving_count = length_of(p, 1, CONTROL_LEAVING_MAX)};
}

static struct epoch_value make_value(const struct parts *p)
{
    const uint64_t n = p->number;

    return (struct epoch_value){.term = {n, n},
            .epoch = n,
            .proposer = n,
            .generation = n,
            .attempt = n,
            .skipped_stages = p->waits,
            .skipped_stages_count = length_of(p, 2, CONTROL_STAGES_MAX),
            .placements = p->placements,
            .placements_count = length_of(p, 3, CONTROL_STAGES_MAX),
            .names = p->names,
            .names_count = length_of(p, 4, CONTROL_NAMES_MAX),
            .partitions = p->partitions,
            .partitions_count = length_of(p, 5, CONTROL_PARTITIONS_MAX),
            .roster = make_roster(p)};
}

static struct epoch_state make_state(const struct parts *p)
{
    return (struct epoch_state){.promised = {p->number, p->number},
            .epoch = p->number,
            .placements = p->placements,
            .placements_count = length_of(p, 3, CONTROL_STAGES_MAX),
            .names = p->names,
            .names_count = length_of(p, 4, CONTROL_NAMES_MAX),
            .partitions = p->partitions,
            .partitions_count = length_of(p, 5, CONTROL_PARTITIONS_MAX),
            .passed_epochs = p->ids,
            .passed_epochs_count = length_of(p, 5, CONTROL_PARTITIONS_MAX),
            .lagging = p->lagging,
            .lagging_count = length_of(p, 6, CONTROL_STAGES_MAX),
            .roster = make_roster(p)};
}

static void assert_epoch_round_trip(struct parts *p, const struct epoch_message *message)
{
    struct epoch_message decoded;

    control_memory_close(&p->memory);
    assert_int_equal(epoch_message_write(message, p->text, sizeof(p->text)), 0);
    assert_true(epoch_message_read(&p->memory, bytes_text(p->text), &decoded));
    assert_int_equal(epoch_message_write(&decoded, p->again, sizeof(p->again)), 0);
    assert_true(strcmp(p->text, p->again) == 0);
}

/* A commit message in which everything is at its longest exceeds a frame, which is an error. */
static void check_commits(struct parts *p)
{
    const uint64_t n = p->number;
    const size_t members = length_of(p, 7, MEMBERS_MAX);
    const struct epoch_value v = make_value(p);
    const struct epoch_state state = make_state(p);
    const struct epoch_message messages[] = {
            {EPOCH_ELECT, .elect = {v.term, n, n}},
            {EPOCH_PREPARE_CUT, .prepare_cut = {v, p->ids, members, n, .aside_checksum = n}},
            {EPOCH_ACCEPT, .accept = v},
            {EPOCH_DECIDED, .decided = v},
            {EPOCH_CANCEL, .cancel = v},
            {EPOCH_PROMISE, .promise = state},
            {EPOCH_WRITTEN, .written = {v.term, n, n, n, v.names, v.names_count, v.partitions,
                                    v.partitions_count, NULL, 0}},
            {EPOCH_ACCEPTED, .accepted = {v.term, n, n}},
            {EPOCH_REFUSE, .refuse = {state, n}},
            {EPOCH_STATE, .state = state},
            {EPOCH_STATE_REQUEST, .state_request = state},
            {EPOCH_BLOCKED, .blocked = {v.term, n, n, v.skipped_stages, v.skipped_stages_count,
                                    p->ids, members}},
            {EPOCH_WANT_CUT, .want_cut = {p->stages[0], n, true}},
            {EPOCH_WANT_OUTCOME, .want_outcome = {n}},
            {EPOCH_WANT_NAMES, .want_names = {v.names, v.names_count}},
            {EPOCH_WANT_PARTITIONS, .want_partitions = {.partitions = v.partitions,
                                            .partitions_count = v.partitions_count}},
            {EPOCH_WANT_NEW_SINKS, .want_new_sinks = {v.placements, v.placements_count}},
            {EPOCH_WANT_VOTER_REMOVAL, .want_voter_removal = {n, n, true}},
    };

    for (size_t i = 0; i < COUNT_OF(messages); i++) {
        if (epoch_message_write(&messages[i], p->text, sizeof(p->text)) == ERR_FULL) {
            assert_true(p->number > 1 && v.names_count > 0 && v.placements_count > 0);
        } else {
            assert_epoch_round_trip(p, &messages[i]);
        }
    }
}

static void check_checkpoints(struct parts *p)
{
    const size_t half = MEMBERS_MAX / 2;
    const struct control_request request = {
            .stages = p->stages, .stages_count = length_of(p, 0, CONTROL_STAGES_MAX)};
    const struct control_ack ack = {.is_weft = true,
            .has_error = true,
            .error = p->reason,
            .leader = p->number,
            .attempt = p->number,
            .sinks = p->sinks,
            .sinks_count = length_of(p, 1, CONTROL_STAGES_MAX),
            .missing = p->ids,
            .missing_count = length_of(p, 2, MEMBERS_MAX)};
    struct control_announcement announcement = {.is_weft = true,
            .checkpoint_id = p->number,
            .leader = p->ids[0],
            .attempt = p->number,
            .members = p->ids,
            .generations = p->ids,
            .members_count = 1 + length_of(p, 3, half - 1),
            .rotate = p->stages,
            .rotate_count = length_of(p, 4, CONTROL_STAGES_MAX),
            .asked = p->asked,
            .asked_count = length_of(p, 5, MEMBERS_MAX),
            .left_out = p->ids + half,
            .left_out_count = length_of(p, 6, half),
            .placements = p->placements,
            .placements_count = length_of(p, 7, CONTROL_STAGES_MAX),
            .reason = p->reason,
            .missing = p->ids,
            .missing_count = ack.missing_count};

    ASSERT_ROUND_TRIP(p, request, &request);
    ASSERT_ROUND_TRIP(p, ack, &ack);
    for (enum checkpoint_phase phase = CHECKPOINT_PREPARE; phase <= CHECKPOINT_ABORT; phase++) {
        announcement.phase = phase;
        ASSERT_ROUND_TRIP(p, announcement, &announcement);
    }
}

TEST(each_full_list_round_trips_alone_and_in_random_combinations)
{
    for (struct seeds s = seeds_from(1, 2); seeds_next(&s);) {
        struct parts *p = open_parts(s.seed, s.seed % 2 == 0);

        for (unsigned i = 0; i < 11; i++) {
            p->full_lists = i < 8 ? 1U << i : i == 8 ? UINT64_MAX : prng_u64(&p->prng);
            check_commits(p);
            check_checkpoints(p);
        }
        close_parts(p);
    }
}

TEST(every_number_of_resting_stages_with_short_names_round_trips)
{
    struct parts *p = open_parts(1, false);
    struct epoch_value value = make_value(p);

    for (size_t count = 0; count <= CONTROL_STAGES_MAX; count++) {
        value.skipped_stages_count = count;
        assert_epoch_round_trip(p, &(struct epoch_message){EPOCH_ACCEPT, .accept = value});
    }
    close_parts(p);
}

TEST(largest_placement_and_list_of_sinks_round_trip)
{
    for (int is_long = 0; is_long <= 1; is_long++) {
        struct parts *p = open_parts(1, is_long);
        struct shuffle_cut_placement all = {
                p->stages[0], {.packed = bytes_of(p->packed, sizeof(p->packed))}};
        const struct control_placing placing = {
                .stage = p->stages[0], .placements = &all, .placements_count = 1};
        const struct epoch_value value = {.placements = &all, .placements_count = 1};
        const struct shuffle_member_sink *sinks;
        struct shuffle_wire_sinks place;
        size_t count;

        ASSERT_ROUND_TRIP(p, placing, &placing);
        assert_int_equal(control_write_placement(&all.sinks, p->text, sizeof(p->text)), 0);
        assert_true(control_read_placement(&p->memory, bytes_text(p->text), &place));
        assert_true(bytes_equal(place.packed, all.sinks.packed));
        all.sinks.owners = bytes_of(p->zeros, sizeof(p->zeros));
        assert_epoch_round_trip(p, &(struct epoch_message){EPOCH_ACCEPT, .accept = value});

        assert_int_equal(
                control_write_sinks(p->sinks, CONTROL_STAGES_MAX, p->text, sizeof(p->text)), 0);
        assert_true(control_read_sinks(&p->memory, bytes_text(p->text), &sinks, &count));
        assert_int_equal(count, CONTROL_STAGES_MAX);
        assert_true(bytes_equal(sinks[count - 1].stage, p->stages[count - 1]));
        close_parts(p);
    }
}

TEST(list_beyond_its_limit_is_not_encoded)
{
    struct parts *p = open_parts(1, false);
    const struct epoch_value none = make_value(p);
    struct epoch_value values[] = {none, none, none, none, none, none};

    values[0].skipped_stages_count = CONTROL_STAGES_MAX + 1;
    values[1].placements_count = CONTROL_STAGES_MAX + 1;
    values[2].names_count = CONTROL_NAMES_MAX + 1;
    values[3].partitions_count = CONTROL_PARTITIONS_MAX + 1;
    values[4].roster.voters_count = CONTROL_VOTERS_MAX + 1;
    values[5].roster.leaving_count = CONTROL_LEAVING_MAX + 1;
    for (size_t i = 0; i < COUNT_OF(values); i++) {
        const struct epoch_message accept = {EPOCH_ACCEPT, .accept = values[i]};

        assert_int_equal(epoch_message_write(&accept, p->text, sizeof(p->text)), ERR_FULL);
    }
    close_parts(p);
}
