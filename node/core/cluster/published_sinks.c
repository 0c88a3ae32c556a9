#include "node/core/cluster/published_sinks.h"

#include <assert.h>
#include <stdio.h>

#include "node/core/cluster/member_view.h"
#include "shuffle/peers/ends.h"
#include "shuffle/sources_sinks/spare.h"

enum {
    KEY_BYTES = sizeof(NODE_SINKS_KEY ":18446744073709551615"),
    NO_LIST = SHUFFLE_SINK_LISTS_MAX + 1,
};

static_assert((int)SHUFFLE_LONG_LIST_SINKS == (int)CONTROL_STAGES_MAX, "a long list is one value");
static_assert((int)SHUFFLE_STAGES_MAX >= (int)LOCAL_LONG_LIVED_MAX, "all sinks can be offered");

/* --- this node's sinks --- */

void node_published_sinks_close(struct node *n)
{
    shuffle_sink_table_close(&n->published_sinks.table);
    stage_set_clear(&n->published_sinks.changed);
}

void node_note_sink_changed(struct node *n, struct bytes stage)
{
    n->published_sinks.is_due = true;
    if (stage.size > 0) {
        (void)stage_set_add(&n->published_sinks.changed, stage);
    }
}

static bool has_old_member(const struct node *n)
{
    return !shuffle_members_have_level(&n->streams.members, SHUFFLE_SHORT_LISTS_LEVEL);
}

static size_t find_room(const struct shuffle_sink_table *table, size_t lists, size_t sinks_max)
{
    for (size_t list = 1; list <= lists; list++) {
        if (shuffle_sink_table_list(table, list).count < sinks_max) {
            return list;
        }
    }
    return NO_LIST;
}

static size_t find_long_list(const struct shuffle_sink_table *table)
{
    return find_room(table, SHUFFLE_LONG_LISTS, SHUFFLE_LONG_LIST_SINKS);
}

/* The streams admit no more sinks than the short lists can hold. */
static size_t choose_list(const struct node *n)
{
    const struct shuffle_sink_table *table = &n->published_sinks.table;
    size_t list = has_old_member(n) ? find_long_list(table) : NO_LIST;

    if (list == NO_LIST) {
        list = find_room(table, SHUFFLE_SINK_LISTS_MAX, SHUFFLE_SHORT_LIST_SINKS);
    }
    assert(list != NO_LIST);
    return list;
}

/* True if a member of release 0.16 cannot see some sinks. */
static bool has_hidden_sinks(const struct node *n)
{
    const struct shuffle_sink_table *table = &n->published_sinks.table;

    for (size_t list = SHUFFLE_LONG_LISTS + 1; list < table->lists_count; list++) {
        if (table->lists[list].count > 0) {
            return has_old_member(n);
        }
    }
    return false;
}

void node_review_sink_lists(struct node *n)
{
    n->published_sinks.is_due |= has_hidden_sinks(n);
}

/* Moves the hidden sinks into the lists that every member reads. */
static void reveal_sinks(struct node *n, bool is_changed[static NO_LIST])
{
    struct shuffle_sink_table *table = &n->published_sinks.table;

    for (size_t i = 0; i < table->count && find_long_list(table) != NO_LIST; i++) {
        size_t list = find_long_list(table);

        if (table->list_of[i] > SHUFFLE_LONG_LISTS) {
            is_changed[table->list_of[i]] = true;
            is_changed[list] = true;
            shuffle_sink_table_move(table, i, list);
        }
    }
    if (has_hidden_sinks(n) && node_may_log_again(n, &n->published_sinks.hidden_logged_ms)) {
        node_log(n, LOG_WARN,
                "this node has %zu stages with a peer or a sink, but the members that run Weft "
                "0.16 see only %zu of them; upgrade those members",
                table->count, shuffle_members_sinks_max(&n->streams.members));
    }
}

static void remove_if_gone(struct node *n, struct bytes stage, bool is_changed[static NO_LIST])
{
    struct shuffle_sink_table *table = &n->published_sinks.table;
    size_t index = shuffle_sink_table_find(table, stage);

    if (index < table->count && shuffle_streams_published_number(&n->streams, stage) == 0) {
        is_changed[table->list_of[index]] = true;
        shuffle_sink_table_remove(table, index);
    }
}

static void put_if_present(struct node *n, struct bytes stage, bool is_changed[static NO_LIST])
{
    struct shuffle_sink_table *table = &n->published_sinks.table;
    const struct shuffle_member_sink sink = {
            .stage = stage, .number = shuffle_streams_published_number(&n->streams, stage)};
    size_t index = shuffle_sink_table_find(table, stage);

    if (sink.number != 0) {
        size_t list = index < table->count ? table->list_of[index] : choose_list(n);

        is_changed[list] |= shuffle_sink_table_put(table, list, &sink);
    }
}

void node_publish_sink_list(
        struct node *n, const char *key, const struct shuffle_member_sink *sinks, size_t count)
{
    if (control_write_sinks(sinks, count, n->scratch->value, sizeof(n->scratch->value)) == 0) {
        node_publish(n, key, n->scratch->value);
    } else {
        node_log(n, LOG_ERROR, "this node has too many sinks to announce them all to the cluster");
    }
}

static const char *key_of(size_t list, char key[static KEY_BYTES])
{
    if (list == 1) {
        return NODE_SINKS_KEY;
    }
    (void)snprintf(key, KEY_BYTES, NODE_SINKS_KEY ":%zu", list);
    return key;
}

static void publish_list(struct node *n, size_t list)
{
    const struct shuffle_sink_table *table = &n->published_sinks.table;
    struct shuffle_member_sink sinks[SHUFFLE_LONG_LIST_SINKS];
    char key[KEY_BYTES];
    size_t count = 0;

    for (size_t i = 0; i < table->count; i++) {
        if (table->list_of[i] == list) {
            sinks[count++] = table->sinks[i];
        }
    }
    if (count > 0) {
        node_publish_sink_list(n, key_of(list, key), sinks, count);
    } else {
        node_unpublish(n, key_of(list, key));
    }
}

/* The lists are written in ascending order, so a sink that moves appears in its new list before it
 * disappears from the old one. */
static void publish_changed_lists(struct node *n)
{
    const struct stage_set *changed = &n->published_sinks.changed;
    bool is_changed[NO_LIST] = {false};

    for (size_t i = 0; i < changed->count; i++) {
        remove_if_gone(n, changed->names[i], is_changed);
    }
    if (has_hidden_sinks(n)) {
        reveal_sinks(n, is_changed);
    }
    for (size_t i = 0; i < changed->count; i++) {
        put_if_present(n, changed->names[i], is_changed);
    }
    for (size_t list = 1; list < n->published_sinks.table.lists_count; list++) {
        if (is_changed[list]) {
            publish_list(n, list);
        }
    }
}

/* A checkpoint must not move keys to a handle, or to a sink that is late for its job. */
static void offer_to_checkpoints(struct node *n)
{
    struct shuffle_member_sink sinks[SHUFFLE_STAGES_MAX];
    size_t count = shuffle_streams_list_sinks(&n->streams, false, sinks, SHUFFLE_STAGES_MAX);
    size_t offered_count = 0;

    for (size_t i = 0; i < count; i++) {
        const struct shuffle_sink *sink = shuffle_stage_find(&n->streams, sinks[i].stage)->sink;

        if (shuffle_spare_may_offer(&n->streams, sink)) {
            sinks[offered_count++] = sinks[i];
        }
    }
    checkpoint_set_sinks(&n->checkpoint, sinks, offered_count);
}

void node_publish_sinks(struct node *n)
{
    /* A node that sees a peer's sink appear or disappear must already have this entry. */
    if (shuffle_ends_write(&n->streams, n->scratch->value, sizeof(n->scratch->value))) {
        node_publish(n, NODE_PEER_ENDS_KEY, n->scratch->value);
    }
    offer_to_checkpoints(n);
    node_note_placement_changed(n);
    publish_changed_lists(n);
    stage_set_clear(&n->published_sinks.changed);
    n->published_sinks.is_due = false;
}

void node_check_published_sinks(const struct node *n)
{
    const struct shuffle_sink_table *table = &n->published_sinks.table;
    size_t count = 0;

    if (n->published_sinks.is_due) {
        return;
    }
    for (const struct shuffle_sink *s = n->streams.sinks; s != NULL; s = s->next) {
        struct bytes stage = bytes_text(s->stage->name);
        uint64_t number = shuffle_streams_published_number(&n->streams, stage);

        assert(shuffle_sink_table_number(table, stage) == number);
        count += number != 0;
    }
    assert(count == table->count);
}

/* --- the sinks of other members --- */

/* Returns the number of the list whose key ends with `suffix`, or NO_LIST. */
static size_t list_of_suffix(struct bytes suffix)
{
    uint64_t list;

    if (suffix.size == 0) {
        return 1;
    }
    if (suffix.size < 2 || suffix.data[0] != ':' || suffix.data[1] == '0' ||
            !bytes_to_u64(bytes_skip(suffix, 1), &list)) {
        return NO_LIST;
    }
    return list > 1 && list < NO_LIST ? (size_t)list : NO_LIST;
}

/* Decodes the sinks that one KV entry lists into `sinks`, and returns their number. */
static size_t decode_list(struct node *n, size_t list, struct bytes value,
        struct shuffle_member_sink sinks[static SHUFFLE_LONG_LIST_SINKS])
{
    const struct shuffle_member_sink *read;
    size_t count;

    if (!control_read_sinks(&n->parse[NODE_PARSE_SINKS], value, &read, &count) ||
            (list > SHUFFLE_LONG_LISTS && count > SHUFFLE_SHORT_LIST_SINKS)) {
        return 0;
    }
    for (size_t i = 0; i < count; i++) {
        sinks[i] = (struct shuffle_member_sink){
                .stage = read[i].stage, .number = read[i].number, .commits = list == 0};
    }
    return count;
}

/* Passes the list to the streams, unless they have this version. `e` is NULL if it is absent. */
static void read_list(struct node *n, const struct shuffle_member_entry *known, size_t number,
        const struct gossip_member *m, const struct kv_entry *e)
{
    struct shuffle_list_version had = shuffle_sink_table_list(&known->sink_table, number).version;
    struct shuffle_member_sink sinks[SHUFFLE_LONG_LIST_SINKS];
    struct shuffle_sink_list list = {.number = number, .sinks = sinks};

    if (e != NULL) {
        list.version = (struct shuffle_list_version){m->id.generation, e->version};
    }
    if (list.version.generation == had.generation && list.version.version == had.version) {
        return;
    }
    if (e != NULL) {
        list.count = decode_list(n, number, e->value, sinks);
    }
    shuffle_streams_set_member_sinks(&n->streams, n->now_ms, known->facts.id, &list);
}

void node_read_sinks(struct node *n, uint64_t id, const struct gossip_member *m)
{
    const struct shuffle_member_entry *known = shuffle_members_find(&n->streams.members, id);
    struct bytes prefix = bytes_text(NODE_SINKS_KEY);
    bool is_present[NO_LIST] = {false};

    if (known == NULL || !known->is_member) {
        return;
    }
    read_list(n, known, 0, m, kv_state_get(&m->state, bytes_text(NODE_COMMITS_KEY)));
    for (const struct kv_entry *e = kv_state_first(&m->state, prefix); e != NULL;
            e = kv_state_next(e, prefix)) {
        size_t list = list_of_suffix(bytes_skip(e->node.key, prefix.size));

        if (list != NO_LIST) {
            is_present[list] = true;
            read_list(n, known, list, m, e);
        }
    }
    for (size_t list = 1; list < known->sink_table.lists_count; list++) {
        if (!is_present[list]) {
            read_list(n, known, list, m, NULL);
        }
    }
}

/* --- placements --- */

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
