/* Converts a store from format 1 to format 2.
 *
 * In format 1, the names of the head and the parts lack the job's id. A part has no horizons, and
 * only the first two fields of each position. The conversion has three steps:
 *
 * 1. Give the head a name of format 2, which locks out all old copies. The name records that the
 *    parts still have format 1.
 * 2. Publish the head's results, copy its parts to a new snapshot, and commit that snapshot. As
 *    with any commit, only one copy succeeds.
 * 3. Delete the old parts. */
#define _GNU_SOURCE
#include "migration.h"

#include <ctype.h>
#include <err.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "query.h"

static bool parse_old_head(const char *fields, struct snapshot *head)
{
    return scan_field(&fields, &head->number) && scan_field(&fields, &head->attempt) &&
           scan_field(&fields, &head->parts) && scan_field(&fields, &head->watermark) &&
           *fields == '\0';
}

/* Returns whether the head now has a new name. An old copy's commit can prevent that. */
static bool rename_old_head(const struct store *store)
{
    struct dirent **entries;
    int count = store_list_directory(store, "job", &entries);
    bool has_new_name = false;

    for (int i = 0; i < count; i++) {
        struct snapshot head = {.format = 1, .seal = store->identity.input_checksum};
        const char *fields = entries[i]->d_name;

        if (scan_text(&fields, "head")) {
            has_new_name = !parse_old_head(fields, &head) ||
                           store_move_head(store, format_name("%s", entries[i]->d_name), head);
        }
        free(entries[i]);
    }
    free(entries);
    return has_new_name;
}

static struct name old_part_name(struct snapshot head, size_t rank, const char *suffix)
{
    return format_name(
            "parts/%" PRIu64 "-%" PRIu64 "-%zu.%s", head.number, head.attempt, rank, suffix);
}

static bool copy_position(FILE *from, FILE *to)
{
    struct position position = {0};
    bool is_intact = read_block(from, &position, offsetof(struct position, checksum));

    write_block(to, &position, sizeof(position));
    return is_intact;
}

static bool copy_table(FILE *from, FILE *to)
{
    uint64_t count, horizon = 0;

    if (!read_block(from, &count, sizeof(count))) {
        return false;
    }
    void *rows = resize(NULL, count, query_info.row_size);
    bool is_intact = read_block(from, rows, count * query_info.row_size);

    if (is_intact) {
        write_block(to, &count, sizeof(count));
        write_block(to, rows, count * query_info.row_size);
        write_block(to, &horizon, sizeof(horizon));
    }
    free(rows);
    return is_intact;
}

static bool copy_part(const struct store *store, const struct input *input, struct snapshot head,
        struct snapshot next, size_t rank)
{
    FILE *from = store_open_file(store, old_part_name(head, rank, "state").text);

    if (from == NULL) {
        return false;
    }
    FILE *to = store_create_file(store, store_part_name(store, next, rank, "state").text);
    bool is_intact = true;

    for (size_t i = rank; is_intact && i < input->count; i += head.parts) {
        is_intact = copy_position(from, to);
    }
    for (size_t i = 0; is_intact && i < QUERY_TABLES; i++) {
        is_intact = copy_table(from, to);
    }
    fclose(from);
    return store_finish_file(store, to) && is_intact;
}

/* Without this, a job that is restarted after each failure would fill the store. */
static void delete_copied_parts(const struct store *store, struct snapshot next)
{
    for (size_t rank = 0; rank < next.parts; rank++) {
        unlinkat(store->fd, store_part_name(store, next, rank, "state").text, 0);
    }
}

/* This fails quietly if another copy has replaced the head. */
static void convert_snapshot(
        const struct store *store, const struct input *input, struct snapshot head)
{
    struct snapshot next = head;

    next.format = STORE_FORMAT;
    next.number++;
    next.attempt = random_id();

    store_sync_directory(store, "job");
    for (size_t rank = 0; rank < head.parts; rank++) {
        store_publish_part(store, old_part_name(head, rank, "results"), head.number, rank);
    }
    store_sync_directory(store, "output");

    for (size_t rank = 0; rank < head.parts; rank++) {
        if (!copy_part(store, input, head, next, rank)) {
            delete_copied_parts(store, next);
            struct snapshot now = store_read_head(store);

            if (now.number == head.number && now.sweep_id == head.sweep_id) {
                errx(1, "%s/%s is missing or damaged", store->path,
                        old_part_name(head, rank, "state").text);
            }
            return;
        }
    }
    store_sync_directory(store, "parts");
    if (store_commit(store, head, next) == NULL) {
        warnx("converted the store, which the example of Weft 0.12 can no longer use");
    }
}

/* Old names lack the job's id, so they belong to this job only if it still owns the store after
 * they were listed. Reading the head checks that. */
static void delete_old_parts(const struct store *store)
{
    struct dirent **entries;
    int count = store_list_directory(store, "parts", &entries);

    (void)store_read_head(store);
    store_sync_directory(store, "job"); /* The converted snapshot must be durable first. */
    for (int i = 0; i < count; i++) {
        if (isdigit((unsigned char)entries[i]->d_name[0])) {
            unlinkat(store->fd, format_name("parts/%s", entries[i]->d_name).text, 0);
        }
        free(entries[i]);
    }
    free(entries);
}

void migration_run(const struct store *store, const struct input *input)
{
    for (int i = 0; i < LISTINGS_MAX; i++) {
        if (rename_old_head(store)) {
            break;
        }
    }
    struct snapshot head = store_read_head(store);

    while (head.format == 1) {
        convert_snapshot(store, input, head);
        head = store_read_head(store);
    }
    delete_old_parts(store);
}
