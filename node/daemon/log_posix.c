#include "node/daemon/log_posix.h"

#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/array.h"
#include "base/terminal_posix.h"
#include "base/text/format.h"
#include "base/text/write_json.h"

enum {
    LINE_BYTES = 1500, /* This is below PIPE_BUF, so that a write to a pipe is atomic. */
    TIME_BYTES = 40,
    DEBUG_UNREAD_MAX = 16 << 10, /* This is a quarter of the capacity of a pipe. */
    TEXT_BYTES = LINE_BYTES - 200, /* The room for the escaped or quoted message. */
};

static const char *const level_names[] = {"debug", "info", "warn", "error"};

void log_init(struct log *log, enum log_level level, bool json)
{
    *log = (struct log){.level = level, .json = json, .fd = STDERR_FILENO};
}

/* Formats the current time in UTC as in RFC 3339, with milliseconds. */
static void format_now(char text[static TIME_BYTES])
{
    struct timespec now;
    struct tm utc;
    size_t used;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    (void)gmtime_r(&now.tv_sec, &utc);
    used = strftime(text, TIME_BYTES, "%Y-%m-%dT%H:%M:%S", &utc);
    (void)snprintf(text + used, TIME_BYTES - used, ".%03ldZ", now.tv_nsec / 1000000);
}

static bool is_writable(int fd)
{
    struct pollfd p = {.fd = fd, .events = POLLOUT};

    return poll(&p, 1, 0) == 1 && (p.revents & POLLOUT) != 0;
}

static int format_json(const struct log *log, const struct log_repeat *message, const char *now,
        char line[static LINE_BYTES])
{
    char quoted[TEXT_BYTES];
    char repeated[40] = "";

    if (message->count > 0) {
        (void)snprintf(repeated, sizeof(repeated), "\"repeated\":%" PRIu64 ",", message->count);
    }
    json_quote(bytes_text(message->text.text), quoted, sizeof(quoted));
    return snprintf(line, LINE_BYTES,
            "{\"time\":\"%s\",\"level\":\"%s\",\"dropped\":%" PRIu64 ",%s\"message\":%s}\n", now,
            level_names[message->level], log->dropped, repeated, quoted);
}

const char *log_text(
        const struct log_repeat *message, uint64_t dropped, char text[static LOG_TEXT_BYTES])
{
    (void)format_printable(bytes_text(message->text.text), text, TEXT_BYTES);
    if (message->count > 0) {
        format_append(text, LOG_TEXT_BYTES, " (repeated: %" PRIu64 ")", message->count);
    }
    if (dropped > 0) {
        format_append(
                text, LOG_TEXT_BYTES, " (%" PRIu64 " lines were dropped before this)", dropped);
    }
    return text;
}

/* `prefix` begins a line of text, and is not used for JSON. */
static bool write_to_file(
        const struct log *log, const struct log_repeat *message, const char *prefix)
{
    char line[LINE_BYTES];
    char text[LOG_TEXT_BYTES];
    char now[TIME_BYTES];
    int size;

    format_now(now);
    if (log->json) {
        size = format_json(log, message, now, line);
    } else {
        size = snprintf(line, LINE_BYTES, "%s%s %-5s %s\n", prefix, now,
                level_names[message->level], log_text(message, log->dropped, text));
    }
    return is_writable(log->fd) && write(log->fd, line, (size_t)size) >= 0;
}

static void write_line(struct log *log, const struct log_repeat *message)
{
    bool is_written = log->divert != NULL
                              ? log->divert(log->owner, message, log->dropped)
                              : write_to_file(log, message, terminal_line_prefix(log->fd));

    log->dropped = is_written ? 0 : log->dropped + 1;
}

void log_write_diverted(struct log *log, const struct log_repeat *message, uint64_t dropped)
{
    log->dropped += dropped;
    log->dropped = write_to_file(log, message, "") ? 0 : log->dropped + 1;
}

/* Returns how many bytes wait for the reader of a pipe or socket, or 0 for any other file. */
static int count_unread(int fd)
{
    struct stat status;
    int bytes = 0;

    if (fstat(fd, &status) == 0 && (S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode))) {
        (void)ioctl(fd, S_ISFIFO(status.st_mode) ? FIONREAD : TIOCOUTQ, &bytes);
    }
    return bytes;
}

static void write_debug_line(struct log *log, const struct log_repeat *message)
{
    if (log->divert == NULL && count_unread(log->fd) > DEBUG_UNREAD_MAX) {
        log->dropped++;
        return;
    }
    write_line(log, message);
}

/* --- repetitions --- */

/* Compares two messages, ignoring the numbers of epochs. */
static bool is_same_text(const char *a, const char *b)
{
    static const char epoch[] = "epoch ";
    size_t size = 0;

    while (*a == *b && *a != '\0') {
        size = *a == epoch[size] ? size + 1 : *a == epoch[0] ? 1 : 0;
        a++;
        b++;
        if (size == sizeof(epoch) - 1) {
            a += strspn(a, "0123456789");
            b += strspn(b, "0123456789");
            size = 0;
        }
    }
    return *a == *b;
}

static struct log_repeat *find_repeat(struct log *log, const struct log_repeat *message)
{
    for (size_t i = 0; i < log->repeats_count; i++) {
        if (log->repeats[i].level == message->level &&
                is_same_text(log->repeats[i].text.text, message->text.text)) {
            return &log->repeats[i];
        }
    }
    return NULL;
}

/* Writes the repeat count of the oldest remembered message, and forgets the message. */
static void flush_oldest(struct log *log)
{
    if (log->repeats[0].count > 0) {
        write_line(log, &log->repeats[0]);
    }
    array_remove(log->repeats, &log->repeats_count, 0, 1, sizeof(*log->repeats));
}

static void remember(struct log *log, const struct log_repeat *message)
{
    if (log->repeats_count == LOG_REPEATS_MAX) {
        flush_oldest(log);
    }
    log->repeats[log->repeats_count++] = *message;
}

void log_flush_repeats(struct log *log)
{
    while (log->repeats_count > 0) {
        flush_oldest(log);
    }
}

/* A message that keeps repeating is written once every LOG_REPEAT_MS. */
void log_tick(struct log *log, uint64_t now_ms)
{
    log->now_ms = now_ms;
    while (log->repeats_count > 0 && now_ms - log->repeats[0].written_ms >= LOG_REPEAT_MS) {
        struct log_repeat oldest = log->repeats[0];

        flush_oldest(log);
        if (oldest.count > 0) {
            oldest.count = 0;
            oldest.written_ms = now_ms;
            remember(log, &oldest);
        }
    }
}

void log_line(struct log *log, enum log_level level, const char *format, ...)
{
    struct log_repeat message = {.level = level, .written_ms = log->now_ms};
    struct log_repeat *before;
    va_list args;

    if (level < log->level) {
        return;
    }
    va_start(args, format);
    (void)vsnprintf(message.text.text, sizeof(message.text.text), format, args);
    va_end(args);
    if (level == LOG_DEBUG) {
        write_debug_line(log, &message);
        return;
    }
    if (level == LOG_INFO) {
        log_flush_repeats(log);
        write_line(log, &message);
        return;
    }
    before = find_repeat(log, &message);
    if (before != NULL) {
        before->text = message.text;
        before->count++;
        return;
    }
    write_line(log, &message);
    remember(log, &message);
}
