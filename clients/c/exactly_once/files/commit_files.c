#include "clients/c/exactly_once/files/commit_files.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"

/* --- names --- */

enum {
    FINAL_NAME_MAX = SHUFFLE_STAGE_MAX + 3 * 21, /* Each number has a separator and 20 digits. */
    NUMBERS_MAX = 4, /* The longest name has EPOCH, NODE, NUMBER and CUT_ID. */
};

/* The name is built in a copy, because `file` and `name` may be parts of the same struct. */
void commit_files_final_name(const struct commit_file *file, char name[static COMMIT_NAME_BYTES])
{
    const struct commit_file copy = *file;
    int size = snprintf(name, COMMIT_NAME_BYTES, "%s-%012" PRIu64 "-%" PRIu64, copy.stage,
            copy.epoch, copy.node);

    if (copy.worker != 0) {
        (void)snprintf(name + size, COMMIT_NAME_BYTES - (size_t)size, ".%" PRIu64, copy.worker);
    }
}

void commit_files_unfinished_name(
        const struct commit_file *file, char name[static COMMIT_NAME_BYTES])
{
    char final_name[COMMIT_NAME_BYTES];

    commit_files_final_name(file, final_name);
    (void)snprintf(
            name, COMMIT_NAME_BYTES, ".%.*s.%" PRIu64, FINAL_NAME_MAX, final_name, file->cut_id);
}

static void set_stage(struct commit_file *file, struct bytes stage)
{
    assert(shuffle_wire_is_stage(stage));
    memcpy(file->stage, stage.data, stage.size);
    file->stage[stage.size] = '\0';
}

/* Reads up to NUMBERS_MAX numbers, each of which follows one separator, and returns their count. */
static size_t read_numbers(const char *text, uint64_t numbers[static NUMBERS_MAX])
{
    size_t count = 0;
    char *end;

    while (count < NUMBERS_MAX && text[0] != '\0' && text[1] >= '0' && text[1] <= '9') {
        numbers[count++] = strtoull(text + 1, &end, 10);
        text = end;
    }
    return count;
}

/* Parses the final or unfinished name at the beginning of `name`, and returns the remainder. The
 * result is NULL unless this program would have written that name in exactly the same way, which
 * also checks the stage, the separators and the range of each number. */
static const char *parse_name(
        struct commit_file *file, struct bytes stage, const char *name, bool is_final)
{
    size_t stage_end = is_final ? stage.size : 1 + stage.size;
    uint64_t numbers[NUMBERS_MAX] = {0};
    size_t count = strlen(name) < stage_end ? 0 : read_numbers(name + stage_end, numbers);
    char written[COMMIT_NAME_BYTES];

    *file = (struct commit_file){.epoch = numbers[0], .node = numbers[1]};
    set_stage(file, stage);
    if (count < 2) {
        return NULL;
    }
    if (is_final) {
        file->worker = numbers[2];
        commit_files_final_name(file, written);
    } else {
        file->worker = count == NUMBERS_MAX ? numbers[2] : 0;
        file->cut_id = numbers[count - 1];
        commit_files_unfinished_name(file, written);
    }
    if (file->worker == 1 || strncmp(name, written, strlen(written)) != 0) {
        return NULL;
    }
    return name + strlen(written);
}

bool commit_files_parse_final(struct commit_file *file, struct bytes stage, const char *name)
{
    const char *rest = parse_name(file, stage, name, true);

    return rest != NULL && *rest == '\0';
}

static bool begins_suffix(const char *text)
{
    return text[0] == '.' &&
           ((text[1] >= 'a' && text[1] <= 'z') || (text[1] >= 'A' && text[1] <= 'Z'));
}

bool commit_files_parse_output(struct commit_file *file, struct bytes stage, const char *name)
{
    const char *rest = parse_name(file, stage, name, true);

    return rest != NULL && (*rest == '\0' || begins_suffix(rest));
}

bool commit_files_parse_suffixed(
        struct commit_file *file, struct bytes stage, const char *name, const char *suffix)
{
    const char *rest = parse_name(file, stage, name, false);

    return rest != NULL && strcmp(rest, suffix) == 0;
}

bool commit_files_parse(struct commit_file *file, struct bytes stage, const char *name)
{
    return commit_files_parse_suffixed(file, stage, name, "");
}

bool commit_files_parse_marker(struct commit_file *file, struct bytes stage, const char *name)
{
    return commit_files_parse_suffixed(file, stage, name, COMMIT_MARKER_SUFFIX);
}

/* --- steps --- */

static struct commit_step *add_step(struct commit_files *f, enum commit_step_kind kind)
{
    struct commit_step *step = &f->steps[f->steps_count];

    assert(f->steps_count < COMMIT_STEPS_MAX);
    f->steps_count++;
    *step = (struct commit_step){.kind = kind};
    return step;
}

static void add_file_step(struct commit_files *f, enum commit_step_kind kind,
        const struct commit_file *file, const struct commit_file *to)
{
    struct commit_step *step = add_step(f, kind);

    commit_files_unfinished_name(file, step->name);
    if (to != NULL) {
        commit_files_unfinished_name(to, step->to);
    }
}

static void publish(struct commit_files *f, const struct commit_file *file)
{
    struct commit_step *step = add_step(f, FILE_STEP_PUBLISH);

    commit_files_unfinished_name(file, step->name);
    commit_files_final_name(file, step->to);
    step->file = *file;
    if (!f->defers_sync) {
        (void)add_step(f, FILE_STEP_SYNC_DIRECTORY);
    }
    f->published = MAX(f->published, file->epoch);
}

bool commit_files_next(struct commit_files *f, struct commit_step *step)
{
    if (f->steps_first == f->steps_count) {
        return false;
    }
    *step = f->steps[f->steps_first++];
    return true;
}

/* Asserts that the steps of the previous event were performed. */
static void begin_event(struct commit_files *f)
{
    assert(f->steps_first == f->steps_count);
    f->steps_first = 0;
    f->steps_count = 0;
}

/* --- events --- */

void commit_files_init(struct commit_files *f, struct bytes stage, uint64_t node, uint64_t run)
{
    *f = (struct commit_files){
            .current = {.node = node, .cut_id = run},
            .marked = {.node = node},
            .earliest = UINT64_MAX,
    };
    set_stage(&f->current, stage);
    set_stage(&f->marked, stage);
}

void commit_files_set_worker(struct commit_files *f, uint64_t worker)
{
    assert(worker > 0 && !f->has_current && !f->is_marked);
    worker = worker == 1 ? 0 : worker;
    if (worker != f->current.worker) {
        f->current.worker = worker;
        f->marked.worker = worker;
        f->earliest = 0;
    }
}

void commit_files_on_records(struct commit_files *f)
{
    begin_event(f);
    if (!f->has_current) {
        add_file_step(f, FILE_STEP_CREATE, &f->current, NULL);
        f->has_current = true;
    }
}

int commit_files_on_mark(struct commit_files *f, uint64_t cut_id, uint64_t epoch, struct error *err)
{
    begin_event(f);
    if (f->is_marked || epoch == 0) {
        return error_set(err, ERR_INVALID,
                "the node started epoch %" PRIu64 " before reporting the outcome of epoch %" PRIu64
                "; are the node and this program of the same version?",
                epoch, f->marked.epoch);
    }
    if (f->waiting == COMMIT_WAITING_MAX) {
        return error_set(err, ERR_FULL,
                "%d files are waiting for the file of epoch %" PRIu64
                ", whose outcome is unknown or which another recv has open",
                COMMIT_WAITING_MAX, f->earliest);
    }
    f->marked.cut_id = cut_id;
    f->marked.epoch = epoch;
    f->is_marked = true;
    if (f->has_current) {
        commit_files_final_name(&f->marked, add_step(f, FILE_STEP_CHECK)->name);
        add_file_step(f, FILE_STEP_MARK, &f->current, &f->marked);
        add_file_step(f, FILE_STEP_SYNC, &f->marked, NULL);
        (void)add_step(f, FILE_STEP_SYNC_DIRECTORY);
        f->has_marked = true;
        f->has_current = false;
    }
    (void)add_step(f, FILE_STEP_ECHO);
    return 0;
}

/* After an abort, makes the segment the current file again. It is safe to append the later records
 * before the rename, because an aborted segment is removed after a crash anyway. */
static void resume(struct commit_files *f)
{
    if (f->has_current) {
        add_file_step(f, FILE_STEP_APPEND, &f->current, &f->marked);
    }
    add_file_step(f, FILE_STEP_RESUME, &f->marked, &f->current);
    f->has_current = true;
}

void commit_files_on_outcome(
        struct commit_files *f, uint64_t cut_id, enum shuffle_outcome_code code)
{
    begin_event(f);
    if (!f->is_marked || cut_id != f->marked.cut_id || code == SHUFFLE_OUTCOME_UNKNOWN) {
        return;
    }
    if (f->has_marked && code == SHUFFLE_OUTCOME_ABORTED) {
        resume(f);
    } else if (f->has_marked && f->earliest < f->marked.epoch) {
        /* A later pass assigns the final names, in the right order. */
        add_file_step(f, FILE_STEP_LEAVE, &f->marked, NULL);
        f->waiting++;
    } else if (f->has_marked) {
        publish(f, &f->marked);
    }
    f->has_marked = false;
    f->is_marked = false;
}

bool commit_files_is_settled(const struct commit_files *f)
{
    return !f->has_current && !f->has_marked;
}

/* --- the files of earlier runs --- */

bool commit_files_precedes(const struct commit_file *a, const struct commit_file *b)
{
    return a->node != b->node       ? a->node < b->node
           : a->worker != b->worker ? a->worker < b->worker
           : a->epoch != b->epoch   ? a->epoch < b->epoch
                                    : a->cut_id < b->cut_id;
}

bool commit_files_equal(const struct commit_file *a, const struct commit_file *b)
{
    return !commit_files_precedes(a, b) && !commit_files_precedes(b, a);
}

bool commit_files_owns(const struct commit_files *f, const struct commit_file *file)
{
    return (f->has_current && commit_files_equal(file, &f->current)) ||
           (f->has_marked && commit_files_equal(file, &f->marked));
}

void commit_files_settle(
        struct commit_files *f, const struct commit_file *file, enum shuffle_outcome_code code)
{
    assert(code != SHUFFLE_OUTCOME_UNKNOWN);
    begin_event(f);
    if (file->epoch != 0 && code == SHUFFLE_OUTCOME_COMMITTED) {
        publish(f, file);
    } else {
        add_file_step(f, FILE_STEP_REMOVE, file, NULL);
    }
}

void commit_files_end_pass(struct commit_files *f, uint64_t earliest)
{
    f->earliest = earliest;
    if (earliest == UINT64_MAX) {
        f->waiting = 0;
    }
}
