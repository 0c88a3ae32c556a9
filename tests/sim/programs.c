/* What the programs of tests do beyond those of sim/programs.c: sources with names and keys, and
 * sinks that commit. */
#include "base/reader.h"
#include "shuffle/wire/passed_position.h"
#include "tests/sim/harness.h"

enum {
    /* The input of a named source has a position after each group of this many records. */
    GROUP_RECORDS = 7,
};

/* A named source resumes as a real program does: it seeks to the group of records that its
 * position names, and skips the committed records that follow. */
static void on_position(
        struct world *w, struct world_program *c, const struct shuffle_wire_position *m)
{
    struct reader position = reader_of(m->position);
    uint64_t group = position.rest.size == 0 ? 0 : reader_u64le(&position);

    if (bytes_equal_text(m->position, SHUFFLE_INCOMPLETE_POSITION)) {
        return;
    }
    if (position.failed || group * GROUP_RECORDS != m->records) {
        world_fail(w, c->node,
                "gives source %zu the position of group %" PRIu64 " with %" PRIu64
                " records before it",
                c->number, group, m->records);
    }
    c->resumed_at = m->records;
}

/* A named source receives GRANT before STATE, and learns from it where to resume. */
static void on_grant(struct world *w, struct world_program *c, const struct shuffle_wire_grant *m)
{
    if (c->role != WORLD_SOURCE || c->state != WORLD_WAITING || c->name[0] == '\0') {
        return;
    }
    if (m->taken < c->resumed_at) {
        world_fail(w, c->node, "gives source %zu an uncommitted position", c->number);
    }
    c->base = m->taken;
    c->sent = c->base;
    if (c->reports_end && (m->flags & SHUFFLE_GRANT_REPORTS_END) != 0) {
        c->has_promised_end = true;
        world_put(w, c, SHUFFLE_TAG_GRANT,
                &(struct shuffle_wire_grant){.flags = SHUFFLE_GRANT_REPORTS_END});
    }
}

/* Reports the start of the present group, unless that lies before this source's records. */
static void put_position(struct world *w, struct world_program *c)
{
    uint64_t group = c->sent / GROUP_RECORDS;
    uint8_t memory[sizeof(group)];
    struct writer position = writer_of(memory, sizeof(memory));

    if (group * GROUP_RECORDS >= c->base) {
        writer_u64le(&position, group);
        world_put(w, c, SHUFFLE_TAG_POSITION,
                &(struct shuffle_wire_position){.records = group * GROUP_RECORDS - c->base,
                        .position = writer_bytes(&position)});
    }
}

/* Returns the first source with the same name and stage, which may be the program itself. */
static size_t find_origin(const struct world *w, const struct world_program *c)
{
    size_t i = 0;

    while (strcmp(w->programs[i]->name, c->name) != 0 ||
            strcmp(w->programs[i]->stage, c->stage) != 0) {
        i++;
    }
    return i;
}

void world_on_other_frame(struct world *w, struct world_program *c, const struct frame *frame)
{
    union {
        struct shuffle_wire_reason reason;
        struct shuffle_wire_grant grant;
        struct shuffle_wire_header header;
        struct shuffle_wire_worker worker;
        struct shuffle_wire_position position;
        struct shuffle_wire_sources sources;
        struct shuffle_wire_sender sender;
    } m;
    const uint8_t tags[] = {SHUFFLE_TAG_REASON, SHUFFLE_TAG_GRANT, SHUFFLE_TAG_HEADER,
            SHUFFLE_TAG_WORKER, SHUFFLE_TAG_POSITION, SHUFFLE_TAG_SOURCES, SHUFFLE_TAG_SENDER};
    uint8_t tag = frame->tag;

    if (memchr(tags, tag, sizeof(tags)) == NULL || !shuffle_wire_decode(tag, frame->payload, &m)) {
        world_fail(w, c->node, "sends program %zu an invalid frame of tag %02x", c->number, tag);
    }
    if (tag == SHUFFLE_TAG_REASON) {
        c->reason = m.reason;
    } else if (tag == SHUFFLE_TAG_GRANT) {
        on_grant(w, c, &m.grant);
    } else if (tag == SHUFFLE_TAG_POSITION) {
        on_position(w, c, &m.position);
    } else if (tag == SHUFFLE_TAG_WORKER && c->on.worker != NULL) {
        c->on.worker(w, c, &m.worker);
    } else if (tag == SHUFFLE_TAG_SOURCES) {
        world_trace(w, c->node, "sink %zu: sources %.*s", c->number, (int)m.sources.text.size,
                (const char *)m.sources.text.data);
        if (c->on.sources != NULL) {
            c->on.sources(w, c, m.sources.text);
        }
    }
}

void world_on_sent_batch(struct world *w, struct world_program *c)
{
    if (c->name[0] != '\0') {
        put_position(w, c);
    }
}

size_t world_source(struct world *w, const struct world_source_options *o)
{
    struct world_program *c = world_add_source(w, o->node, o->stage, o->pace_us, o->record_bytes);

    if (o->name != NULL) {
        (void)snprintf(c->name, sizeof(c->name), "%s", o->name);
        c->origin = find_origin(w, c);
    }
    c->records_max = o->records > 0 ? o->records : UINT64_MAX;
    c->keys = o->keys;
    c->reports_end = o->reports_end;
    world_put_attach(w, c, SHUFFLE_ROLE_SOURCE, o->sinks, bytes_text(c->name));
    return c->number;
}

size_t world_sink(struct world *w, const struct world_sink_options *o)
{
    struct world_program *c = world_add_program(w, WORLD_SINK, o->node, o->stage);
    uint8_t role = o->commits ? SHUFFLE_ROLE_WORKER : SHUFFLE_ROLE_SINK;
    uint32_t workers = o->commits ? o->workers : o->number;
    const struct shuffle_sink_options options = {.has_workers = workers != 0,
            .workers = workers,
            .has_since = o->commits && o->sources != 0,
            .number = o->commits && o->partitions == 0 ? o->number : 0,
            .destination = o->destination,
            .location = o->location,
            .has_sources = o->listed != NULL,
            .sources = bytes_text(o->listed != NULL ? o->listed : ""),
            .partition = o->partition,
            .partitions = o->partitions};
    char text[SHUFFLE_SINK_OPTIONS_BYTES];

    c->pace_us = o->pace_us;
    c->window_bytes = o->window_bytes > 0 ? o->window_bytes : c->window_bytes;
    c->interval_ms = o->interval_ms;
    role = o->partitions != 0 ? SHUFFLE_ROLE_PARTITION : role;
    world_put_attach(w, c, role, o->sources, shuffle_sink_options_format(role, &options, text));
    world_put_grant(w, c);
    return c->number;
}
