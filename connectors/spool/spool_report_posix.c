#include "connectors/spool/spool_report_posix.h"

#include <stdio.h>
#include <string.h>

#include "base/text/format.h"

enum {
    NAMED_MAX = 5, /* entries with a line of their own, per reason and period */
    LINES_MAX = 8, /* The most lines per reason and period, including summary lines. */
    PERIOD_MS = 10 * 60 * 1000,
    /* A follower does not report uploads that finish within this time. */
    GRACE_MS = 2000,
    LINE_BYTES = 1024,
};

/* A message consists of `before`, the path and `after`. A summary consists of a number and
 * `plural`. */
static const struct {
    const char *before;
    const char *after;
    const char *plural;
} TEXTS[SPOOL_STATES] = {
        [SPOOL_SETTLING] = {"",
                " will be sent once it has not changed for 5 s, because its writers cannot be "
                "detected here",
                "files must stay unchanged for 5 s"},
        [SPOOL_UNTERMINATED] = {"",
                " ends inside a line and may be incomplete, so it and the later files will be sent "
                "once it has not changed for a minute",
                "files end inside a line"},
        [SPOOL_BEING_WRITTEN] = {"", " is still being written", "files are still being written"},
        [SPOOL_UNREADABLE] = {"cannot read ", ": ", "files cannot be read"},
        [SPOOL_UNMOVABLE] = {"cannot rename ", " in order to send it: ", "files cannot be renamed"},
        [SPOOL_EMPTY] = {"ignoring ",
                " until it has contents or is a day old, because its writers cannot be detected "
                "here",
                "empty files are ignored"},
        [SPOOL_HIDDEN] = {"ignoring ", ", because its name begins with a dot",
                "hidden files are ignored"},
        [SPOOL_TEMPORARY] = {"ignoring ",
                ", because it has a temporary name; to send it, rename it or spell out that part "
                "of the name in --include",
                "files with temporary names are ignored"},
        [SPOOL_NOT_INCLUDED] = {"ignoring ", ", because it does not match --include",
                "files do not match --include"},
        [SPOOL_SUBDIRECTORY] = {"ignoring the subdirectory ",
                "; only files directly in the directory are sent", "subdirectories are ignored"},
        [SPOOL_NOT_REGULAR] = {"ignoring ",
                ", because it is neither a regular file nor a link to one",
                "entries are not regular files"},
};

_Static_assert(SPOOL_SETTLE_MS == 5000 && SPOOL_UNTERMINATED_MS == 60000,
        "the messages state these times");

void spool_report_line(const struct spool_report *r, bool is_problem, const char *format, ...)
{
    char text[LINE_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (r->print != NULL) {
        r->print(r->context, is_problem, text);
    }
}

void spool_report_describe(const struct spool_entry *entry, const char *path, struct error *text)
{
    bool has_error = entry->state == SPOOL_UNREADABLE || entry->state == SPOOL_UNMOVABLE;

    (void)error_set(text, 0, "%s%.200s/%s%s%s", TEXTS[entry->state].before, path, entry->name,
            TEXTS[entry->state].after, has_error ? strerror(entry->error) : "");
}

/* Returns true if the entry should be reported now. On a file system where files have to settle,
 * all of them do, so a follower mentions settling only for the first listing. */
static bool is_due(const struct spool_listing *l, const struct spool_entry *entry)
{
    if (TEXTS[entry->state].before == NULL || (entry->reported & (1U << entry->state)) != 0) {
        return false;
    }
    return entry->is_initial || !l->is_followed ||
           (entry->state != SPOOL_SETTLING && l->listed_ms >= entry->appeared_ms + GRACE_MS);
}

static void report_entry(const struct spool_report *r, const struct spool_listing *l,
        const struct spool_entry *entry, const char *path)
{
    bool is_blocked = spool_listing_is_blocked(entry);
    struct error text;

    spool_report_describe(entry, path, &text);
    spool_report_line(r, is_blocked, "%s%s", text.text,
            is_blocked && l->is_followed ? "; it will be sent as soon as possible" : "");
}

static void report_rest(const struct spool_report *r, const struct spool_entry *first,
        uint64_t count, const char *path)
{
    char number[FORMAT_TEXT_BYTES];

    spool_report_line(r, spool_listing_is_blocked(first), "%s more %s, beginning with %s/%s",
            format_count(count, number), TEXTS[first->state].plural, path, first->name);
}

void spool_report_listing(struct spool_report *r, struct spool_listing *l, const char *path)
{
    const struct spool_entry *first[SPOOL_STATES] = {0};
    uint64_t rest[SPOOL_STATES] = {0};

    if (r->period_ms == 0 || l->listed_ms >= r->period_ms + PERIOD_MS) {
        r->period_ms = l->listed_ms;
        memset(r->lines, 0, sizeof(r->lines));
    }
    for (size_t i = 0; i < l->count; i++) {
        struct spool_entry *entry = &l->entries[i];

        if (r->lines[entry->state] >= LINES_MAX || !is_due(l, entry)) {
            continue;
        }
        entry->reported |= (uint16_t)(1U << entry->state);
        if (r->lines[entry->state] < NAMED_MAX) {
            r->lines[entry->state]++;
            report_entry(r, l, entry, path);
        } else if (rest[entry->state]++ == 0) {
            first[entry->state] = entry;
        }
    }
    for (size_t state = 0; state < SPOOL_STATES; state++) {
        if (first[state] == NULL) {
            continue;
        }
        r->lines[state]++;
        if (rest[state] == 1) {
            report_entry(r, l, first[state], path);
        } else {
            report_rest(r, first[state], rest[state], path);
        }
    }
}
