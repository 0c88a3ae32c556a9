#include "node/monitor/programs/crash_log.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/text/format.h"

#define OTHER_PROGRAMS "another program"

enum {
    LAUNCHER_WAIT_MS = 1000,
    REPEAT_MS = 60000,
    PROGRAM_BYTES = 256,
    ENDING_BYTES = 32,
};

struct node_crash_log_entry {
    char program[PROGRAM_BYTES];
    char ending[ENDING_BYTES];
    uint64_t count; /* The crashes that have not been logged yet. */
    uint64_t crashed_ms; /* The time of the latest crash. */
    uint64_t due_ms;
    bool is_logged; /* The first crash has been logged. */
};

void node_describe_ending(uint64_t exit_code, uint64_t signal, struct error *text)
{
    if (signal != 0) {
        error_append(text, " with signal %" PRIu64, signal);
    } else if (exit_code != 0) {
        error_append(text, " with exit code %" PRIu64, exit_code);
    }
}

static struct node_crash_log_entry *find(const struct node_crash_log *log, const char *program)
{
    return array_find_text(log->items, log->count, sizeof(*log->items), bytes_text(program));
}

static struct node_crash_log_entry *find_or_add(struct node *n, const char *program)
{
    struct node_crash_log *log = &n->crash_log;
    struct node_crash_log_entry *entry = find(log, program);

    if (entry == NULL && log->count >= NODE_CRASH_LOG_MAX) {
        program = OTHER_PROGRAMS;
        entry = find(log, program);
    }
    if (entry == NULL) {
        entry = ARRAY_PUSH(log->items, log->count);
        *entry = (struct node_crash_log_entry){.due_ms = n->now_ms + LAUNCHER_WAIT_MS};
        (void)snprintf(entry->program, sizeof(entry->program), "%s", program);
    }
    return entry;
}

void node_crash_log_add(struct node *n, const char *program, uint64_t count, const char *ending)
{
    struct node_crash_log_entry *entry = find_or_add(n, program);

    entry->count += count;
    entry->crashed_ms = n->now_ms;
    (void)snprintf(entry->ending, sizeof(entry->ending), "%s", ending);
}

void node_crash_log_withdraw(struct node *n, const char *program)
{
    struct node_crash_log_entry *entry = find(&n->crash_log, program);

    if (entry != NULL && entry->count > 0) {
        entry->count--;
    }
}

static bool is_due(const struct node *n, const struct node_crash_log_entry *entry)
{
    if (!entry->is_logged && !n->runs.is_launched) {
        return true;
    }
    return n->now_ms >= entry->due_ms || (entry->count > 0 && n->state >= NODE_DRAINING);
}

/* A full queue would drop messages, so the warnings that do not fit wait for the next call. */
static bool has_room(const struct node *n)
{
    return n->own.count - n->queued_traces < NODE_QUEUED_ACTIONS_MAX / 2;
}

static void write_entry(struct node *n, struct node_crash_log_entry *entry)
{
    char count[FORMAT_TEXT_BYTES];
    char age[FORMAT_TEXT_BYTES];

    if (entry->is_logged) {
        node_log(n, LOG_WARN, "%s has crashed %s more time%s, most recently %s ago%s",
                entry->program, format_count(entry->count, count), entry->count == 1 ? "" : "s",
                format_ms(n->now_ms - entry->crashed_ms, age), entry->ending);
        entry->count = 0;
    } else {
        node_log(n, LOG_WARN, "%s has crashed%s", entry->program, entry->ending);
        entry->count--;
    }
    entry->is_logged = true;
    entry->due_ms = n->now_ms + REPEAT_MS;
}

void node_crash_log_write(struct node *n)
{
    struct node_crash_log *log = &n->crash_log;

    for (size_t i = log->count; i-- > 0;) {
        if (!is_due(n, &log->items[i])) {
            continue;
        }
        if (log->items[i].count == 0) {
            array_remove(log->items, &log->count, i, 1, sizeof(*log->items));
        } else if (has_room(n)) {
            write_entry(n, &log->items[i]);
        }
    }
}
