#include "connectors/common/progress_posix.h"

#include <ctype.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/array.h"
#include "base/macros.h"
#include "base/terminal_posix.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "connectors/common/cmd.h"

enum {
    ANSWER_MS = 1000,
    REFRESH_MS = 1000,
    STANDBY_PAUSE_MS = 20,
};

void progress_init(struct progress *p, bool is_wanted, bool is_typed, const char *socket)
{
    *p = (struct progress){.is_wanted = is_wanted,
            .has_line = is_wanted && !is_typed && terminal_supports_ansi(STDERR_FILENO),
            .is_typed = is_typed,
            .socket = socket};
    if (is_wanted && socket != NULL) {
        p->waits_ms = client_now_ms();
    }
}

/* Returns true if the status line may be drawn. It may not in a background command, which shares
 * the line with the shell's prompt, or while the terminal delivers single keys, which means that
 * a pager or an editor owns the screen. */
static bool is_shown(const struct progress *p)
{
    pid_t group;

    if (!p->has_line || !terminal_is_canonical(STDERR_FILENO)) {
        return false;
    }
    group = tcgetpgrp(STDERR_FILENO);
    return group < 0 || group == getpgrp();
}

/* Truncates the text before the last column, because a line that wraps could not be erased.
 * Returns false if the text fits. */
static bool truncate_to_width(char *text, size_t width)
{
    for (size_t used = 0; *text != '\0'; text++) {
        bool is_start = ((unsigned char)*text & 0xC0) != 0x80;

        if (is_start && ++used >= width) {
            *text = '\0';
            return true;
        }
    }
    return false;
}

static void erase_line(struct progress *p)
{
    if (p->line[0] != '\0' && is_shown(p)) {
        (void)fputs("\r\033[K", stderr);
        (void)fflush(stderr);
    }
    p->line[0] = '\0';
}

static void draw_line(const struct progress *p)
{
    (void)fprintf(stderr, "\r\033[K%s\r", p->line);
    (void)fflush(stderr);
}

/* The output of another process may have replaced a line whose text does not change. */
static void refresh_line(struct progress *p, uint64_t now_ms)
{
    if (p->line[0] != '\0' && now_ms >= p->refreshed_ms + REFRESH_MS && is_shown(p)) {
        p->refreshed_ms = now_ms;
        draw_line(p);
    }
}

void progress_show(struct progress *p, struct bytes sentence)
{
    char text[PROGRESS_LINE_BYTES];

    (void)format_printable(sentence, text, sizeof(text));
    p->is_truncated = truncate_to_width(text, cmd_terminal_width(stderr));
    if (!is_shown(p) || strcmp(text, p->line) == 0) {
        return;
    }
    memcpy(p->line, text, sizeof(text));
    draw_line(p);
}

/* The end of a sentence usually has the remedy, so the user must see all of it. */
static bool needs_message(const struct progress *p)
{
    return p->is_truncated || !is_shown(p);
}

static void add_clause(struct error *cause, const char *prefix, struct bytes text)
{
    if (text.size > 0) {
        error_append(cause, "; %s%.*s", prefix, (int)text.size, (const char *)text.data);
    }
}

struct error progress_ask_cause(const char *socket)
{
    uint64_t deadline_ms = client_now_ms() + ANSWER_MS;
    struct json_object *health =
            cmd_query(socket, &(struct request){.command = REQUEST_HEALTH}, ANSWER_MS);
    struct error cause = {.text = ""};

    if (health == NULL && client_now_ms() >= deadline_ms) {
        (void)error_set(&cause, 0, "; the node does not answer, and may be paused or overloaded");
    }
    if (!json_flag(health, "healthy")) {
        add_clause(&cause, "weft health reports: ", json_text(health, "reason"));
    }
    add_clause(&cause, "", json_text(health, "join_trouble"));
    add_clause(&cause, "", json_text(health, "commit_trouble"));
    json_close(health);
    return cause;
}

/* Skips a number with a unit of time, such as "12.0 s" or "3m", if the text begins with one. */
static const char *skip_duration(const char *text)
{
    static const char *const units[] = {" ms", " s", "s", "m", "h", "d"};
    const char *unit = text + strspn(text, "0123456789.");

    for (size_t i = 0; i < COUNT_OF(units); i++) {
        size_t size = strlen(units[i]);

        if (unit > text && strncmp(unit, units[i], size) == 0 &&
                !isalnum((unsigned char)unit[size])) {
            return unit + size;
        }
    }
    return text;
}

/* Compares two sentences without their durations, which grow although nothing has happened. */
static bool is_same_reason(const char *a, const char *b)
{
    for (;; a++, b++) {
        a = skip_duration(a);
        b = skip_duration(b);
        if (*a != *b || *a == '\0') {
            return *a == *b;
        }
    }
}

/* Prints the reason for a wait, unless the previous message already gave it. */
static void report_reason(struct progress *p, const char *sentence, const char *cause)
{
    if (!p->is_reported || !is_same_reason(sentence, p->reported.text) ||
            !is_same_reason(cause, p->cause.text)) {
        erase_line(p);
        cmd_notice("%s%s", *sentence == '\0' ? "waiting for the local node" : sentence, cause);
        (void)error_set(&p->cause, 0, "%s", cause);
        (void)error_set(&p->reported, 0, "%s", sentence);
        p->is_reported = true;
    }
}

void progress_wait(struct progress *p, uint64_t now_ms, struct bytes sentence)
{
    progress_show(p, sentence);
    (void)error_set(&p->waiting, 0, "%.*s", (int)sentence.size, (const char *)sentence.data);
    if (p->is_wanted && p->waits_ms == 0) {
        p->waits_ms = now_ms;
    }
}

void progress_tick(struct progress *p, uint64_t now_ms)
{
    uint64_t long_ms = p->is_typed ? PROGRESS_TYPED_MS : PROGRESS_LONG_MS;
    struct error cause = {.text = ""};

    refresh_line(p, now_ms);
    if (p->waits_ms == 0 || now_ms < MAX(p->waits_ms, p->asked_ms) + long_ms) {
        return;
    }
    p->asked_ms = now_ms;
    if (p->socket != NULL) {
        cause = progress_ask_cause(p->socket);
    }
    if (cause.text[0] != '\0' || p->cause.text[0] != '\0' ||
            (p->waiting.text[0] != '\0' && needs_message(p))) {
        report_reason(p, p->waiting.text, cause.text);
    }
}

bool progress_stand_by(struct progress *p, const char *reason, uint64_t deadline_ms)
{
    uint64_t now_ms = client_now_ms();

    if (now_ms >= deadline_ms) {
        progress_clear(p);
        cmd_notice("timed out: %s", reason);
        return false;
    }
    progress_wait(p, now_ms, bytes_text(reason));
    progress_tick(p, now_ms);
    (void)poll(NULL, 0, STANDBY_PAUSE_MS);
    return true;
}

void progress_stall(struct progress *p, const char *sentence)
{
    if (p->is_wanted && needs_message(p)) {
        report_reason(p, sentence, "");
    }
}

void progress_report_resumed(struct progress *p, const char *stage)
{
    progress_clear(p);
    if (p->is_reported) {
        cmd_notice("stage %s is no longer waiting", stage);
        p->is_reported = false;
    }
}

bool progress_is_due(struct progress *p, uint64_t now_ms, uint64_t records)
{
    if (!p->has_line || (p->samples_count > 0 && now_ms - p->samples[0].at_ms < PROGRESS_MS)) {
        return false;
    }
    p->samples_count = MIN(p->samples_count, PROGRESS_SAMPLES - 1);
    array_insert(p->samples, &p->samples_count, 0, sizeof(*p->samples));
    p->samples[0] = (struct progress_sample){now_ms, records};
    return is_shown(p);
}

bool progress_is_stalled(const struct progress *p)
{
    return p->samples_count == PROGRESS_SAMPLES &&
           p->samples[PROGRESS_SAMPLES - 1].records == p->samples[0].records;
}

void progress_count(struct progress *p, uint64_t bytes, const char *waits)
{
    const struct progress_sample *oldest = &p->samples[p->samples_count - 1];
    uint64_t records = p->samples[0].records;
    uint64_t ms = p->samples[0].at_ms - oldest->at_ms;
    uint64_t rate = ms == 0 ? 0 : (records - oldest->records) * 1000 / ms;
    char text[PROGRESS_LINE_BYTES];
    char count[FORMAT_TEXT_BYTES];
    char size[FORMAT_TEXT_BYTES];
    char speed[FORMAT_TEXT_BYTES];

    if (ms < PROGRESS_QUIET_MS) {
        return;
    }
    (void)snprintf(text, sizeof(text), "%s record%s, %s, %s/s%s%s", format_count(records, count),
            records == 1 ? "" : "s", format_bytes(bytes, size), format_count(rate, speed),
            *waits == '\0' ? "" : ", ", waits);
    progress_show(p, bytes_text(text));
    refresh_line(p, p->samples[0].at_ms);
}

int progress_left_ms(const struct progress *p, int left_ms)
{
    if ((!p->has_line && p->waits_ms == 0) || (left_ms >= 0 && left_ms < PROGRESS_MS)) {
        return left_ms;
    }
    return PROGRESS_MS;
}

void progress_clear(struct progress *p)
{
    erase_line(p);
    p->waits_ms = 0;
}
