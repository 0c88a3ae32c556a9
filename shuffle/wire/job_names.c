#include "shuffle/wire/job_names.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char *const SIGNS[] = {[SHUFFLE_NAME_MISSING] = "",
        [SHUFFLE_NAME_FINISHED] = "+",
        [SHUFFLE_NAME_INCOMPLETE] = "!"};

static int compare_names(const void *a, const void *b)
{
    const struct shuffle_job_name *left = a;
    const struct shuffle_job_name *right = b;

    return strcmp(left->text, right->text);
}

/* Removes the sign from the end of the name, and returns the state for which it stands. */
static uint8_t take_state(struct bytes *name)
{
    for (uint8_t state = SHUFFLE_NAME_FINISHED; state <= SHUFFLE_NAME_INCOMPLETE; state++) {
        if (name->size > 0 && name->data[name->size - 1] == (uint8_t)SIGNS[state][0]) {
            name->size--;
            return state;
        }
    }
    return SHUFFLE_NAME_MISSING;
}

static int add_name(
        struct shuffle_job_names *names, struct bytes name, bool has_states, struct error *err)
{
    struct shuffle_job_name item = {.state = SHUFFLE_NAME_MISSING};

    if (has_states) {
        item.state = take_state(&name);
    }
    if (!shuffle_wire_is_stage(name)) {
        name = bytes_shorten_utf8(name, SHUFFLE_STAGE_MAX);
        return error_set(err, ERR_INVALID,
                "\"%.*s\" is not the name of a source, which is 1 to 64 letters, digits, dots, "
                "dashes or underscores",
                (int)name.size, (const char *)name.data);
    }
    if (names->count == SHUFFLE_JOB_NAMES_MAX) {
        return error_set(
                err, ERR_INVALID, "a job can list at most %d sources", SHUFFLE_JOB_NAMES_MAX);
    }
    memcpy(item.text, name.data, name.size);
    names->items[names->count++] = item;
    return 0;
}

int shuffle_job_names_parse(
        struct shuffle_job_names *names, struct bytes text, bool has_states, struct error *err)
{
    names->count = 0;
    if (text.size == 0) {
        return error_set(err, ERR_INVALID, "the list of sources is empty");
    }
    while (text.size > 0) {
        if (add_name(names, bytes_take_field(&text, ','), has_states, err) != 0) {
            return ERR_INVALID;
        }
    }
    qsort(names->items, names->count, sizeof(names->items[0]), compare_names);
    for (size_t i = 1; i < names->count; i++) {
        if (compare_names(&names->items[i - 1], &names->items[i]) == 0) {
            return error_set(
                    err, ERR_INVALID, "the source \"%s\" is listed twice", names->items[i].text);
        }
    }
    return 0;
}

void shuffle_job_names_format(const struct shuffle_job_names *names, struct writer *w)
{
    for (size_t i = 0; i < names->count; i++) {
        if (i > 0) {
            writer_put(w, bytes_text(","));
        }
        writer_put(w, bytes_text(names->items[i].text));
        writer_put(w, bytes_text(SIGNS[names->items[i].state]));
    }
}

size_t shuffle_job_names_find(const struct shuffle_job_names *names, struct bytes name)
{
    struct shuffle_job_name wanted = {.state = SHUFFLE_NAME_MISSING};
    const struct shuffle_job_name *found;

    if (name.size == 0 || name.size > SHUFFLE_STAGE_MAX) {
        return names->count;
    }
    memcpy(wanted.text, name.data, name.size);
    found = bsearch(&wanted, names->items, names->count, sizeof(wanted), compare_names);
    return found == NULL ? names->count : (size_t)(found - names->items);
}

size_t shuffle_job_names_count(
        const struct shuffle_job_names *names, enum shuffle_job_name_state state)
{
    size_t count = 0;

    for (size_t i = 0; i < names->count; i++) {
        if (names->items[i].state == state) {
            count++;
        }
    }
    return count;
}

bool shuffle_job_names_match(const struct shuffle_job_names *a, const struct shuffle_job_names *b)
{
    if (a->count != b->count) {
        return false;
    }
    for (size_t i = 0; i < a->count; i++) {
        if (compare_names(&a->items[i], &b->items[i]) != 0) {
            return false;
        }
    }
    return true;
}

void shuffle_job_names_clear_states(struct shuffle_job_names *names)
{
    for (size_t i = 0; i < names->count; i++) {
        names->items[i].state = SHUFFLE_NAME_MISSING;
    }
}

void shuffle_job_names_merge(struct shuffle_job_names *names, const struct shuffle_job_names *known)
{
    for (size_t i = 0; i < names->count; i++) {
        size_t at = shuffle_job_names_find(known, bytes_text(names->items[i].text));

        if (names->items[i].state == SHUFFLE_NAME_MISSING && at < known->count) {
            names->items[i].state = known->items[at].state;
        }
    }
}

const char *shuffle_job_names_describe(const struct shuffle_job_names *names,
        enum shuffle_job_name_state state, char *text, size_t size)
{
    size_t left = shuffle_job_names_count(names, state);
    size_t used = 0;

    assert(size >= SHUFFLE_STAGE_MAX + sizeof(",  and 256 more"));
    text[0] = '\0';
    for (size_t i = 0; i < names->count; i++) {
        const char *name = names->items[i].text;

        if (names->items[i].state != state) {
            continue;
        }
        if (used + strlen(name) + sizeof(",  and 256 more") > size) {
            (void)snprintf(text + used, size - used, " and %zu more", left);
            break;
        }
        used += (size_t)snprintf(text + used, size - used, "%s%s", used > 0 ? ", " : "", name);
        left--;
    }
    return text;
}
