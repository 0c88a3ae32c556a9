/* Names under which sources continue (shuffle/stream/named.h).
 *
 * An epoch without a cut gives a name to the source that requests it, if the former one has
 * ended, or its node is not live. An epoch with a cut has the number of records that are
 * committed then. Both are parts of the decided value, so all nodes agree on them. */
#include "node/commit/internal.h"

#include <stdio.h>

/* The node that has the name's source is live, and has not been restarted since. */
static bool is_held(const struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_member_entry *entry =
            name->node == 0 ? NULL : commit_find_node(c, name->node);

    return entry != NULL && entry->facts.live &&
           entry->facts.generation == name->generation;
}

/* The name that ended first, or the number of names. */
static size_t find_oldest(const struct shuffle_names *names)
{
    size_t oldest = names->count;

    for (size_t i = 0; i < names->count; i++) {
        if (names->items[i].ended != 0 && names->items[i].node == 0 &&
                (oldest == names->count ||
                        names->items[i].ended < names->items[oldest].ended)) {
            oldest = i;
        }
    }
    return oldest;
}

static bool has_room(const struct commit *c)
{
    return c->names.count < CONTROL_NAMES_MAX ||
           find_oldest(&c->names) < c->names.count;
}

static const struct shuffle_name *find_known(
        const struct commit *c, const struct shuffle_name *name)
{
    return shuffle_names_find(&c->names, name->stage, name->name);
}

static bool is_free(const struct commit *c, const struct shuffle_name *wanted)
{
    const struct shuffle_name *known = find_known(c, wanted);

    return known == NULL ? has_room(c) : !is_held(c, known);
}

/* --- requests --- */

void commit_names_request(
        struct commit *c, uint64_t from, const struct control_commit *r)
{
    for (size_t i = 0; i < r->names_count && commit_can_split(c); i++) {
        const struct shuffle_name *wanted = &r->names[i];
        const struct shuffle_name *known = find_known(c, wanted);

        if (known != NULL && shuffle_name_has_same_source(known, wanted)) {
            commit_send_state(c, from, CONTROL_STATE, 0, "");
        } else if (is_free(c, wanted)) {
            shuffle_names_set(&c->requested, wanted);
        } else {
            c->must_count = true;
            c->is_wanted = true;
        }
    }
}

struct shuffle_names commit_names_give(struct commit *c)
{
    struct shuffle_names given = {.items = NULL};

    for (size_t i = 0; i < c->requested.count; i++) {
        struct shuffle_name name = c->requested.items[i];
        const struct shuffle_name *known = find_known(c, &name);

        if (is_free(c, &name)) {
            name.records = known == NULL ? 0 : known->records;
            name.ended = known == NULL ? 0 : known->ended;
            shuffle_names_set(&given, &name);
        }
    }
    shuffle_names_clear(&c->requested);
    return given;
}

/* --- counts --- */

static bool has_changed(const struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_name *known = find_known(c, name);

    return known == NULL || known->records != name->records ||
           !shuffle_name_has_same_source(known, name);
}

void commit_names_count(struct commit *c, const struct shuffle_names *present)
{
    shuffle_names_clear(&c->counted);
    for (size_t i = 0; i < present->count; i++) {
        if (has_changed(c, &present->items[i])) {
            shuffle_names_set(&c->counted, &present->items[i]);
        }
    }
    for (size_t i = 0; i < c->names.count; i++) {
        struct shuffle_name name = c->names.items[i];

        if (name.node == c->options.id &&
                name.generation == c->options.generation &&
                shuffle_names_find(present, name.stage, name.name) == NULL) {
            name.node = 0; /* its source has failed */
            shuffle_names_set(&c->counted, &name);
        }
    }
}

void commit_names_collect(struct commit *c, const struct control_commit *r)
{
    for (size_t i = 0; i < r->names_count; i++) {
        shuffle_names_set(&c->lead.names, &r->names[i]);
    }
}

bool commit_names_complete(struct commit *c)
{
    struct control_commit r;

    if (c->lead.names.count == 0) {
        return true;
    }
    r = commit_read_value(c, &c->lead.value);
    r.names = c->lead.names.items;
    r.names_count = c->lead.names.count;
    return commit_can_split(c) && commit_copy_value(c, &c->lead.value, &r);
}

/* --- decided names --- */

/* Reports to the streams that the name has another source. */
static void report_name(struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_name *known = find_known(c, name);
    struct shuffle_name pair[2] = {
            *name, {.stage = name->stage, .name = name->name}};
    const struct control_commit r = {
            .step = CONTROL_DECIDED, .names = pair, .names_count = 2};

    if (known != NULL) {
        pair[1] = *known;
    }
    if (!shuffle_name_has_same_source(&pair[0], &pair[1])) {
        commit_emit(
                c, (struct commit_action){.type = COMMIT_NAMED, .record = &r});
    }
}

/* A source that is started again after its end has still ended until it has more records. */
static void set_name(struct commit *c, const struct shuffle_name *name)
{
    const struct shuffle_name *known = find_known(c, name);
    struct shuffle_name next = *name;

    if (known == NULL && c->names.count == CONTROL_NAMES_MAX) {
        shuffle_names_remove(&c->names, find_oldest(&c->names));
    }
    if (known != NULL && name->ended == 0 && name->records == known->records) {
        next.ended = known->ended;
    }
    shuffle_names_set(&c->names, &next);
}

void commit_names_apply(struct commit *c, const struct control_commit *r)
{
    for (size_t i = 0; i < r->names_count; i++) {
        if (r->names[i].node != 0) {
            report_name(c, &r->names[i]);
        }
        set_name(c, &r->names[i]);
    }
}

/* Nodes of version 0.2 have no names in their states: then these have not changed. */
void commit_names_replace(struct commit *c, const struct control_commit *r)
{
    for (size_t i = 0; i < r->names_count; i++) {
        report_name(c, &r->names[i]);
    }
    if (r->names_count > 0) {
        shuffle_names_clear(&c->names);
    }
    for (size_t i = 0; i < r->names_count; i++) {
        shuffle_names_set(&c->names, &r->names[i]);
    }
}

uint64_t commit_names_ended(
        const struct commit *c, struct bytes stage, uint64_t since)
{
    uint64_t count = 0;

    for (size_t i = 0; i < c->names.count; i++) {
        count += c->names.items[i].ended > since &&
                                 bytes_equal(c->names.items[i].stage, stage)
                         ? 1
                         : 0;
    }
    return count;
}

/* --- for the source that waits --- */

static uint64_t find_earlier_version(const struct commit *c)
{
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (commit_is_voter(entry) && !entry->facts.epochs.is_known) {
            return entry->facts.id;
        }
    }
    return 0;
}

void commit_want_name(struct commit *c, uint64_t now_ms,
        const struct shuffle_name *wanted, char why[static SHUFFLE_WAIT_BYTES])
{
    const struct shuffle_name *known = find_known(c, wanted);
    uint64_t earlier = find_earlier_version(c);
    int size = (int)wanted->name.size;
    const char *name = (const char *)wanted->name.data;

    if (earlier != 0) {
        (void)snprintf(why, SHUFFLE_WAIT_BYTES,
                "waits for an upgrade of node %" PRIu64
                ", whose version of Weft knows no names of sources",
                earlier);
        return;
    }
    if (known != NULL && is_held(c, known)) {
        (void)snprintf(why, SHUFFLE_WAIT_BYTES,
                "waits for the source on node %" PRIu64
                " that has the name %.*s",
                known->node, size, name);
    } else if (known == NULL && !has_room(c)) {
        (void)snprintf(why, SHUFFLE_WAIT_BYTES,
                "waits until one of %d sources with other names has ended",
                CONTROL_NAMES_MAX);
    } else {
        (void)snprintf(why, SHUFFLE_WAIT_BYTES,
                "waits until all nodes know its name %.*s", size, name);
    }
    commit_want_record(c, now_ms,
            &(struct control_commit){
                    .step = CONTROL_WANT, .names = wanted, .names_count = 1});
}
