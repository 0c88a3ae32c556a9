/* A part contains the position of each of its copy's partitions, and then the size, the rows and
 * the horizon of each table. A checksum follows each of these blocks. Numbers have the machine's
 * byte order, which all copies must therefore share. */
#define _GNU_SOURCE
#include "state.h"

#include <err.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "util.h"

static void write_table(FILE *file, struct table *table)
{
    table_compact(table);
    uint64_t count = table->count;

    write_block(file, &count, sizeof(count));
    write_block(file, table->rows, count * query_info.row_size);
    write_block(file, &table->horizon, sizeof(table->horizon));
}

static bool read_table(FILE *file, struct table *table, const struct group *group)
{
    size_t rank = group_rank(group);
    uint64_t count, horizon = 0;

    if (!read_block(file, &count, sizeof(count))) {
        return false;
    }
    char *rows = resize(NULL, count, query_info.row_size);
    bool is_intact = read_block(file, rows, count * query_info.row_size) &&
                     read_block(file, &horizon, sizeof(horizon));

    /* The parts normally have the same horizon. If they differ, the lowest hides no part's rows. */
    table->horizon = table->count == 0 ? horizon : MIN(table->horizon, horizon);
    for (size_t i = 0; is_intact && i < count; i++) {
        const struct row *row = (const struct row *)(rows + i * query_info.row_size);

        if (group_owner(group, query_key(row)) == rank) {
            table_add(table, row);
        }
    }
    free(rows);
    return is_intact;
}

static bool save_results(
        struct state *state, const struct store *store, struct snapshot next, size_t rank)
{
    struct name name = store_part_name(store, next, rank, "results");
    FILE *file = store_create_file(store, name.text);

    query_write_results(state->tables, next.watermark, file);
    if (ferror(file) || ftello(file) != 0) {
        return store_finish_file(store, file);
    }
    fclose(file);
    unlinkat(store->fd, name.text, 0);
    return true;
}

bool state_save(struct state *state, const struct store *store, struct snapshot next, size_t rank)
{
    if (!save_results(state, store, next, rank)) {
        return false;
    }
    FILE *file = store_create_file(store, store_part_name(store, next, rank, "state").text);

    for (size_t i = rank; i < state->input.count; i += next.parts) {
        struct position position = input_saved_position(&state->input, i, next.watermark);

        write_block(file, &position, sizeof(position));
    }
    for (size_t i = 0; i < QUERY_TABLES; i++) {
        write_table(file, &state->tables[i]);
    }
    bool is_saved = store_finish_file(store, file);

    store_sync_directory(store, "parts");
    return is_saved;
}

/* Reads the positions, and also the tables unless `group` is NULL. */
static bool read_part(FILE *file, struct state *state, struct snapshot head, size_t rank,
        const struct group *group)
{
    for (size_t i = rank; i < state->input.count; i += head.parts) {
        if (!read_block(file, &state->input.partitions[i].start, sizeof(struct position))) {
            return false;
        }
    }
    for (size_t i = 0; group != NULL && i < QUERY_TABLES; i++) {
        if (!read_table(file, &state->tables[i], group)) {
            return false;
        }
    }
    return true;
}

static bool read_snapshot(struct state *state, const struct store *store, struct snapshot head,
        const struct group *group)
{
    state->input.committed_watermark = head.watermark;
    for (size_t i = 0; i < state->input.count; i++) {
        state->input.partitions[i].start = (struct position){0};
    }
    for (size_t rank = 0; rank < head.parts; rank++) {
        struct name name = store_part_name(store, head, rank, "state");
        FILE *file = store_open_file(store, name.text);
        bool is_intact = file != NULL && read_part(file, state, head, rank, group);

        if (file != NULL) {
            fclose(file);
        }
        if (!is_intact) {
            if (store_read_head(store).number == head.number) {
                errx(1, "%s/%s is missing or damaged", store->path, name.text);
            }
            return false;
        }
    }
    return true;
}

bool state_restore(struct state *state, const struct store *store, struct snapshot head,
        const struct group *group)
{
    state_clear_tables(state);
    if (!read_snapshot(state, store, head, group)) {
        return false;
    }
    input_assign(&state->input, group_rank(group), group->members.count);
    return true;
}

void state_check_input(struct state *state, const struct store *store)
{
    struct snapshot head = store_read_head(store);

    while (head.seal == 0 && !read_snapshot(state, store, head, NULL)) {
        head = store_read_head(store);
    }
    store_require_seal(store, head.seal, &state->input);
    if (head.seal != 0) {
        return;
    }
    input_require_same_past(&state->input);
    if (!state->input.is_followed) {
        input_require_valid(&state->input); /* Once the input is sealed, nobody can correct it. */
    }
}

void state_clear_tables(struct state *state)
{
    for (size_t i = 0; i < QUERY_TABLES; i++) {
        table_clear(&state->tables[i]);
    }
}
