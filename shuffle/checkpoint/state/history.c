#include "shuffle/checkpoint/state/history.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/format.h"

enum {
    REASON_NODES_MAX = 8,
};

const char *checkpoint_step_name(enum checkpoint_step step)
{
    static const char *const names[CHECKPOINT_STEPS] = {
            "marked", "aligned", "written", "acked", "decided", "known"};

    assert(step < CHECKPOINT_STEPS);
    return names[step];
}

void checkpoint_history_init(struct checkpoint_history *h)
{
    h->used = 0;
    h->count = 0;
}

struct checkpoint_entry *checkpoint_history_add(struct checkpoint_history *h, bool is_listed)
{
    size_t at = h->used;
    struct checkpoint_entry *entry;

    if (h->used < CHECKPOINT_HISTORY_MAX) {
        h->order[at] = (uint8_t)h->used++;
    } else {
        do {
            assert(at > 0);
            at--;
        } while (h->entries[h->order[at]].is_running);
        h->count -= h->entries[h->order[at]].is_listed ? 1 : 0;
    }
    entry = &h->entries[h->order[at]];
    h->count += is_listed ? 1 : 0;
    memmove(&h->order[1], &h->order[0], at);
    h->order[0] = (uint8_t)(entry - h->entries);
    *entry = (struct checkpoint_entry){.is_listed = is_listed, .is_running = true};
    return entry;
}

const struct checkpoint_entry *checkpoint_history_at(const struct checkpoint_history *h, size_t age)
{
    size_t i = 0;

    assert(age < h->count);
    while (!h->entries[h->order[i]].is_listed || age-- > 0) {
        i++;
    }
    return &h->entries[h->order[i]];
}

struct checkpoint_entry *checkpoint_history_find(struct checkpoint_history *h, uint64_t leader,
        uint64_t generation, uint64_t epoch, uint64_t attempt)
{
    for (size_t i = 0; i < h->used; i++) {
        struct checkpoint_entry *e = &h->entries[h->order[i]];

        if (e->epoch == epoch && e->leader == leader && e->generation == generation &&
                (attempt == 0 ? !e->is_laminar : e->attempt == attempt)) {
            return e;
        }
    }
    return NULL;
}

bool checkpoint_entry_is_decided(const struct checkpoint_entry *e)
{
    return e != NULL && !e->is_running && e->outcome != SHUFFLE_OUTCOME_UNKNOWN;
}

void checkpoint_entry_record_step(
        struct checkpoint_entry *e, enum checkpoint_step step, uint64_t now_us)
{
    if (!e->has_step[step]) {
        e->has_step[step] = true;
        e->step_us[step] = now_us > e->prepared_us ? now_us - e->prepared_us : 0;
    }
}

/* --- reasons --- */

void checkpoint_reason_add_list(
        char reason[static CHECKPOINT_REASON_BYTES], const char *format, va_list arguments)
{
    char joined[2 * CHECKPOINT_REASON_BYTES];
    size_t size =
            (size_t)snprintf(joined, sizeof(joined), "%s%s", reason, reason[0] == '\0' ? "" : "; ");

    (void)vsnprintf(joined + size, sizeof(joined) - size, format, arguments);
    if (strlen(joined) >= CHECKPOINT_REASON_BYTES) {
        size = bytes_shorten_utf8(bytes_text(joined), CHECKPOINT_REASON_BYTES - sizeof("...")).size;
        strcpy(joined + size, "...");
    }
    strcpy(reason, joined);
}

void checkpoint_reason_add(char reason[static CHECKPOINT_REASON_BYTES], const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    checkpoint_reason_add_list(reason, format, arguments);
    va_end(arguments);
}

void checkpoint_reason_add_nodes(char reason[static CHECKPOINT_REASON_BYTES], const char *words,
        const uint64_t *ids, size_t count)
{
    size_t shown = count > REASON_NODES_MAX ? REASON_NODES_MAX - 1 : count;
    char names[REASON_NODES_MAX * 28] = "";

    for (size_t i = 0; i < shown; i++) {
        const char *before = i == 0 ? "" : i + 1 == count ? " and " : ", ";

        format_append(names, sizeof(names), "%s%" PRIu64, before, ids[i]);
    }
    if (shown < count) {
        format_append(names, sizeof(names), " and %zu more", count - shown);
    }
    checkpoint_reason_add(reason, "%s %s %s", words, count == 1 ? "node" : "nodes", names);
}

void checkpoint_reason_copy(char reason[static CHECKPOINT_REASON_BYTES], struct bytes text)
{
    size_t size = 0;

    if (!bytes_is_utf8(text)) {
        text.size = 0;
    }
    for (size_t i = 0; i < text.size && size < CHECKPOINT_REASON_BYTES - 1; i++) {
        if (text.data[i] >= 0x20 && text.data[i] != 0x7F) {
            reason[size++] = (char)text.data[i];
        }
    }
    reason[bytes_trim_partial_utf8(bytes_of(reason, size)).size] = '\0';
}
