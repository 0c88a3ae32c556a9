/* Invariant 13 of sim/check.c: committing stages, as the logs of the nodes and the
 * files of their sinks show them. */
#include "tests/sim/commits/recv.h"

#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/wire/job_names.h"

/* --- the names that sinks have listed --- */

static void parse_listed(
        struct world *w, const struct world_recv *r, struct shuffle_job_names *names)
{
    struct error err;

    if (shuffle_job_names_parse(names, bytes_text(r->listed), true, &err) != 0) {
        world_fail(w, r->node, "has sent a sink an invalid list: %s", err.text);
    }
}

/* Returns a bit for each listed name that is unfinished in the node's table. */
static uint32_t find_unfinished(
        struct world *w, const struct world_recv *r, const struct node *node)
{
    struct shuffle_job_names names;
    uint32_t bits = 0;

    parse_listed(w, r, &names);
    for (size_t i = 0; i < names.count; i++) {
        const struct shuffle_name *entry = shuffle_names_find(&node->commit.decided.named_sources,
                bytes_text(r->stage), bytes_text(names.items[i].text));

        if (entry != NULL && entry->ended == 0) {
            bits |= UINT32_C(1) << i;
        }
    }
    return bits;
}

/* A new sink must learn every epoch that is decided. A worker that joins a sink knows only what its
 * node knows, and shares the end of that sink if it is already under way. */
void world_note_listed(struct world *w, struct world_recv *r)
{
    struct node *node = world_node(w, r->node);
    const struct shuffle_stage *stage = shuffle_stage_find(&node->streams, bytes_text(r->stage));
    const struct shuffle_sink *sink = stage != NULL ? stage->sink : NULL;

    for (uint64_t i = 1; sink == NULL && i <= w->options.nodes; i++) {
        struct node *other = world_node(w, i);

        if (other != NULL && commit_head(&other->commit) > commit_head(&node->commit)) {
            node = other;
        }
    }
    r->attach_epoch = commit_head(&node->commit);
    r->unfinished_names =
            sink != NULL && shuffle_sink_is_ending(sink) ? 0 : find_unfinished(w, r, node);
}

static void note_finished_names(struct world *w, const struct node *node)
{
    const struct recvs *all = recvs_of(w);

    for (size_t i = 0; i < all->count; i++) {
        struct world_recv *r = all->items[i];

        if (r->is_running && r->listed[0] != '\0' && r->unfinished_names != 0 &&
                commit_head(&node->commit) > r->attach_epoch) {
            r->unfinished_names &= find_unfinished(w, r, node);
        }
    }
}

/* --- outcomes ------------------------------------------------------------------- */

static bool is_committed(const struct world *w, uint64_t epoch, uint64_t cut)
{
    const struct recvs *all = recvs_of(w);

    for (size_t i = all->decisions_count; i > 0; i--) {
        const struct world_decision *f = &all->decisions[i - 1];

        if (f->epoch == epoch && f->cut == cut) {
            return f->code == SHUFFLE_OUTCOME_COMMITTED;
        }
    }
    return false;
}

void world_check_decision(struct world *w, uint64_t node, uint64_t epoch, uint64_t cut,
        enum shuffle_outcome_code code)
{
    struct recvs *all = recvs_of(w);
    bool is_known = false;

    if (code == SHUFFLE_OUTCOME_UNKNOWN) {
        return;
    }
    for (size_t i = all->decisions_count; i > 0; i--) {
        const struct world_decision *f = &all->decisions[i - 1];
        bool is_same = f->epoch == epoch && f->cut == cut;

        if ((is_same && f->code != code) ||
                (!is_same && f->epoch == epoch && f->code == code &&
                        code == SHUFFLE_OUTCOME_COMMITTED && !all->agreement.allows_histories)) {
            world_fail(w, node,
                    "has epoch %" PRIu64 " with cut %" PRIx64 " as %s; before, cut %" PRIx64
                    " was %s",
                    epoch, cut, code == SHUFFLE_OUTCOME_COMMITTED ? "committed" : "aborted", f->cut,
                    f->code == SHUFFLE_OUTCOME_COMMITTED ? "committed" : "aborted");
        }
        is_known = is_known || is_same;
    }
    if (!is_known) {
        all->decisions =
                array_grow(all->decisions, all->decisions_count, sizeof(all->decisions[0]));
        all->decisions[all->decisions_count++] =
                (struct world_decision){.epoch = epoch, .cut = cut, .code = code};
    }
}

static bool is_same_name(const struct shuffle_name *a, const struct shuffle_name *b)
{
    return bytes_equal(a->stage, b->stage) && bytes_equal(a->name, b->name) &&
           shuffle_name_has_same_source(a, b) && a->records == b->records && a->ended == b->ended &&
           a->began == b->began && a->position_at == b->position_at &&
           bytes_equal(a->position, b->position);
}

static bool are_same_names(const struct shuffle_names *a, const struct shuffle_names *b)
{
    for (size_t i = 0; a->count == b->count && i < a->count; i++) {
        if (!is_same_name(&a->items[i], &b->items[i])) {
            return false;
        }
    }
    return a->count == b->count;
}

static bool are_same_archives(const struct commit_archive *a, const struct commit_archive *b)
{
    for (size_t i = 0; i < COMMIT_ARCHIVE_BUCKETS; i++) {
        if (a->buckets[i].checksum != b->buckets[i].checksum) {
            return false;
        }
    }
    return a->count == b->count;
}

/* Nodes at the same epoch of a history hold identical tables and archives of source names. */
static void check_names(struct world *w, const struct world_node *n)
{
    const struct commit *own = &n->core.commit;

    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct node *other = world_node(w, i);

        if (other != NULL && other->commit.decided.roster.history == own->decided.roster.history &&
                commit_head(&other->commit) == commit_head(own) &&
                (!are_same_names(
                         &own->decided.named_sources, &other->commit.decided.named_sources) ||
                        !are_same_archives(&own->decided.archive, &other->commit.decided.archive) ||
                        !are_same_names(
                                &own->decided.unfinished, &other->commit.decided.unfinished))) {
            world_fail(w, n->number,
                    "has other source names than node %" PRIu64 " at epoch %" PRIu64, i,
                    commit_head(own));
        }
    }
}

/* Checking the whole log for each new epoch would take cubic time. When the log has grown by one
 * epoch, the earlier epochs are therefore checked again only if the new one is a power of two. */
void world_check_log(struct world *w, struct world_node *n)
{
    const struct commit_log *log = &n->core.commit.decided.log;
    uint64_t *checked = &recvs_of(w)->heads[n->number];
    uint64_t head = commit_log_head(log);
    uint64_t from = head == *checked + 1 && (head & (head - 1)) != 0 ? head : 0;

    if (head != *checked) {
        world_trace(w, n->number, "knows epoch %" PRIu64 " of the commits, keeper %" PRIu64, head,
                n->core.commit.decided.keeper);
        check_names(w, n);
        note_finished_names(w, &n->core);
    }
    for (size_t i = 0; i < log->count && head != *checked; i++) {
        const struct commit_range *r = &log->ranges[i];

        for (uint64_t epoch = r->first > from ? r->first : from; epoch <= r->last; epoch++) {
            world_check_decision(w, n->number, epoch,
                    commit_cut_id(r->leader, r->generation, r->attempt + (epoch - r->first)),
                    SHUFFLE_OUTCOME_COMMITTED);
        }
    }
    *checked = head;
}

/* --- where records are --------------------------------------------------------------- */

/* Where a record is committed. */
struct place {
    uint64_t epoch; /* 0: nowhere */
    uint64_t node;
    const struct world_recv *recv; /* one of the node's */
    size_t position; /* in the file */
};

uint64_t world_file_epoch(const struct world *w, const struct world_recv *r, const char *name)
{
    struct commit_file file;

    if (name[0] != '.') {
        return strtoull(name + strlen(r->stage) + 1, NULL, 10);
    }
    return commit_files_parse(&file, bytes_text(r->stage), name) &&
                           is_committed(w, file.epoch, file.cut_id)
                   ? file.epoch
                   : 0;
}

static void add_place(struct world *w, const struct world_program *source, struct place *places,
        uint64_t number, const struct place *place)
{
    const struct place *other = &places[number];

    if (other->epoch != 0) {
        world_fail(w, 0,
                "record %" PRIu64 " of source %zu is committed twice: in epoch "
                "%" PRIu64 " at node %" PRIu64 " and in epoch %" PRIu64 " at node %" PRIu64,
                number, source->number, other->epoch, other->node, place->epoch, place->node);
    }
    places[number] = *place;
}

/* `on_disk`: what is left if all hosts are lost now. */
static void add_places(struct world *w, const struct world_program *source,
        const struct world_recv *r, bool on_disk, struct place *places)
{
    const struct world_entries *entries = on_disk ? &r->directory.synced : &r->directory.now;

    for (size_t i = 0; i < entries->count; i++) {
        const struct world_file *f = entries->items[i].file;
        uint64_t epoch = f->is_copy ? 0 : world_file_epoch(w, r, entries->items[i].name);
        struct place place = {.epoch = epoch, .node = r->node, .recv = r};

        while (place.epoch != 0 && place.position < (on_disk ? f->synced : f->count)) {
            const struct world_record *record = &f->records[place.position];

            if (record->source == source->origin) {
                add_place(w, source, places, record->number, &place);
            }
            place.position++;
        }
    }
}

/* How many records the source has sent, and others of its name. */
static uint64_t last_of(const struct world *w, const struct world_program *source)
{
    return w->programs[source->origin]->last;
}

/* The records of a key are in order, and in one file of an epoch. */
static void check_order(
        struct world *w, const struct world_program *source, const struct place *places)
{
    for (uint64_t key = 0; key < source->keys; key++) {
        struct place last = {.epoch = 0};

        for (uint64_t i = key; i < last_of(w, source); i += source->keys) {
            const struct place *place = &places[i];
            bool is_later = place->epoch > last.epoch ||
                            (place->epoch == last.epoch && place->recv == last.recv &&
                                    place->position > last.position);

            if (place->epoch != 0 && !is_later) {
                world_fail(w, 0,
                        "key %" PRIu64 " of source %zu is out of order: its "
                        "record %" PRIu64 " is in epoch %" PRIu64 " at node %" PRIu64
                        ", behind one in epoch %" PRIu64 " at node %" PRIu64,
                        key, source->number, i, place->epoch, place->node, last.epoch, last.node);
            }
            last = place->epoch != 0 ? *place : last;
        }
    }
}

/* Freed by the caller. */
static struct place *find_places(struct world *w, const struct world_program *source, bool on_disk)
{
    const struct recvs *all = recvs_of(w);
    struct place *places = xcalloc(last_of(w, source) + 1, sizeof(*places));

    for (size_t i = 0; i < all->count; i++) {
        if (strcmp(all->items[i]->stage, source->stage) == 0) {
            add_places(w, source, all->items[i], on_disk, places);
        }
    }
    check_order(w, source, places);
    return places;
}

void world_check_files(struct world *w, const char *stage)
{
    for (size_t i = 0; i < w->programs_count; i++) {
        const struct world_program *c = w->programs[i];

        if (c->role == WORLD_SOURCE && c->origin == c->number && strcmp(c->stage, stage) == 0) {
            free(find_places(w, c, false));
        }
    }
}

static uint64_t sink_number_of(const struct world_recv *r, const char *name)
{
    struct commit_file file;

    return commit_files_parse_final(&file, bytes_text(r->stage), name) ? file.worker : 0;
}

/* A program that remembers the last file of each sink misses none. All files of the directory are
 * of one stage, and of one node or partition, so their names sort by epoch. A command may attach
 * again under another number, and files with different numbers are not ordered. */
void world_check_name(struct world *w, const struct world_recv *r, const char *name)
{
    for (size_t i = 0; i < r->directory.now.count; i++) {
        const char *other = r->directory.now.items[i].name;

        if (other[0] != '.' && strcmp(other, name) > 0 &&
                (r->partitions > 0 || sink_number_of(r, other) == sink_number_of(r, name))) {
            world_fail(w, r->node, "the file %s appears after %s", name, other);
        }
    }
}

/* --- cuts and sources -------------------------------------------------------------------- */

/* The epochs up to that of the mark have the records before it, and no others. */
static void check_cut(struct world *w, const struct world_program *source,
        const struct place *places, const struct world_mark *mark)
{
    for (uint64_t i = 0; i < last_of(w, source); i++) {
        bool is_before = i < mark->records;
        bool is_in = places[i].epoch != 0 && places[i].epoch <= mark->epoch;

        if (is_before != is_in) {
            world_fail(w, 0,
                    "epoch %" PRIu64 " is no cut: source %zu has sent %" PRIu64
                    " records before its mark, and its record %" PRIu64 " is in epoch %" PRIu64,
                    mark->epoch, source->number, mark->records, i, places[i].epoch);
        }
    }
}

static const struct world_mark *mark_of(const struct world_program *source, uint64_t cut)
{
    for (size_t i = source->marks_count; i > 0; i--) {
        if (source->marks[i - 1].checkpoint == cut) {
            return &source->marks[i - 1];
        }
    }
    return NULL;
}

static void on_outcome(
        struct world *w, struct world_program *source, const struct shuffle_wire_outcome *outcome)
{
    const struct world_mark *mark = mark_of(source, outcome->cut_id);
    struct place *places;

    if (mark == NULL) {
        return; /* of a checkpoint without committing stages */
    }
    world_check_decision(w, source->node, outcome->epoch, outcome->cut_id,
            (enum shuffle_outcome_code)outcome->code);
    if (outcome->code == SHUFFLE_OUTCOME_COMMITTED) {
        places = find_places(w, source, true);
        check_cut(w, source, places, mark);
        free(places);
    }
}

/* What is committed of a source is its beginning. Returns how many records that are. */
static uint64_t check_beginning(
        struct world *w, const struct world_program *source, const struct place *places)
{
    uint64_t committed = 0;

    while (committed < last_of(w, source) && places[committed].epoch != 0) {
        committed++;
    }
    for (uint64_t i = committed; i < last_of(w, source); i++) {
        if (places[i].epoch != 0) {
            world_fail(w, 0,
                    "record %" PRIu64 " of source %zu is committed, and %" PRIu64 " is not", i,
                    source->number, committed);
        }
    }
    return committed;
}

/* True if a later run of the source's name has added records after the end of this source. */
static bool is_continued(const struct world *w, const struct world_program *source)
{
    for (size_t i = source->number + 1; i < w->programs_count; i++) {
        const struct world_program *c = w->programs[i];

        if (c->role == WORLD_SOURCE && c->origin == source->origin && c->base == source->sent &&
                c->sent > c->base) {
            return true;
        }
    }
    return false;
}

static void on_end(struct world *w, struct world_program *source)
{
    struct place *places = find_places(w, source, true);
    uint64_t committed = check_beginning(w, source, places);

    for (size_t i = 0; i < source->marks_count; i++) {
        if (is_committed(w, source->marks[i].epoch, source->marks[i].checkpoint)) {
            check_cut(w, source, places, &source->marks[i]);
        }
    }
    free(places);
    if (committed < source->taken || (source->state == WORLD_DONE && committed != source->sent &&
                                             !is_continued(w, source))) {
        world_fail(w, 0,
                "source %zu has sent %" PRIu64 " records, %" PRIu64
                " were reported as committed, and %" PRIu64 " are",
                source->number, source->sent, source->taken, committed);
    }
}

void world_recv_check_source(struct world *w, size_t source)
{
    world_program(w, source)->on = (struct world_handlers){.outcome = on_outcome, .ended = on_end};
}

/* A source has begun for certain once a commit has included it. */
static bool has_begun(const struct world *w, const struct world_program *source)
{
    for (size_t i = 0; i < source->marks_count; i++) {
        if (is_committed(w, source->marks[i].epoch, source->marks[i].checkpoint)) {
            return true;
        }
    }
    return false;
}

/* True if the source, or another source with its name, has reached the end of its input. */
static bool has_finished(const struct world *w, const struct world_program *source)
{
    for (size_t i = 0; i < w->programs_count; i++) {
        if (w->programs[i]->origin == source->origin && w->programs[i]->has_drained) {
            return true;
        }
    }
    return false;
}

void world_check_job(struct world *w, const struct world_recv *r)
{
    const struct node *node = world_node(w, r->node);

    /* The sink of a node that shuts down leaves the rest of the job to other sinks. */
    if (r->sources == 0 || r->listed[0] != '\0' || node == NULL || node->state != NODE_ACTIVE) {
        return;
    }
    for (size_t i = 0; i < w->programs_count; i++) {
        const struct world_program *c = w->programs[i];

        if (c->role == WORLD_SOURCE && strcmp(c->stage, r->stage) == 0 && has_begun(w, c) &&
                !has_finished(w, c)) {
            world_fail(w, r->node, "has ended a job whose source %zu is unfinished", i);
        }
    }
}

/* True if a source with this name has reached the end of its input, all of which is committed. */
static bool has_committed_run(struct world *w, const char *stage, const char *name)
{
    bool is_found = false;

    for (size_t i = 0; i < w->programs_count && !is_found; i++) {
        const struct world_program *c = w->programs[i];

        if (c->has_drained && strcmp(c->stage, stage) == 0 && strcmp(c->name, name) == 0) {
            struct place *places = find_places(w, c, true);

            is_found = check_beginning(w, c, places) >= c->sent;
            free(places);
        }
    }
    return is_found;
}

void world_check_listed_job(struct world *w, const struct world_recv *r)
{
    struct shuffle_job_names names;

    parse_listed(w, r, &names);
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.items[i].text;

        if (!has_committed_run(w, r->stage, name) || (r->unfinished_names >> i & 1) != 0) {
            world_fail(w, r->node, "has ended a job whose source %s is unfinished", name);
        }
        if (names.items[i].state != SHUFFLE_NAME_FINISHED) {
            world_fail(w, r->node, "has ended a job after reporting the sources %s", r->listed);
        }
    }
    for (size_t i = 0; i < r->directory.now.count; i++) {
        const char *name = r->directory.now.items[i].name;

        if (name[0] == '.' && world_file_epoch(w, r, name) != 0) {
            world_fail(w, r->node, "has ended a job without publishing %s", name);
        }
    }
}

size_t world_checked_source(struct world *w, const struct world_source_options *options)
{
    size_t source = world_source(w, options);

    world_recv_check_source(w, source);
    return source;
}

static void check_settled(struct world *w, const struct world_recv *r)
{
    for (size_t i = 0; i < r->directory.now.count; i++) {
        const char *name = r->directory.now.items[i].name;

        if (name[0] == '.') {
            world_fail(w, r->node, "has the unfinished file %s at the end", name);
        }
    }
}

void recvs_check_end(const struct recvs *all)
{
    struct world *w = all->w;

    for (size_t i = 0; i < all->count; i++) {
        if (!all->items[i]->is_abandoned) {
            check_settled(w, all->items[i]);
        }
    }
    for (size_t i = 0; i < w->programs_count; i++) {
        struct world_program *c = w->programs[i];

        if (c->on.ended == on_end) {
            on_end(w, c);
        }
    }
}
