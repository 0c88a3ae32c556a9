#include "base/text/format.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum {
    SECOND_MS = 1000,
    MINUTE_MS = 60 * SECOND_MS,
    HOUR_MS = 60 * MINUTE_MS,
    DAY_MS = 24 * HOUR_MS,
};

const char *format_count(uint64_t count, char text[static FORMAT_TEXT_BYTES])
{
    char digits[FORMAT_TEXT_BYTES];
    int size = snprintf(digits, sizeof(digits), "%llu", (unsigned long long)count);
    char *to = text;

    for (int i = 0; i < size; i++) {
        if (i > 0 && (size - i) % 3 == 0) {
            *to++ = ',';
        }
        *to++ = digits[i];
    }
    *to = '\0';
    return text;
}

/* Formats a value with one decimal, rounding down so that 1023.99 KiB does not become 1024.0. */
static const char *with_unit(
        uint64_t value, uint64_t one, const char *unit, char text[static FORMAT_TEXT_BYTES])
{
    (void)snprintf(text, FORMAT_TEXT_BYTES, "%llu.%llu %s", (unsigned long long)(value / one),
            (unsigned long long)(value % one * 10 / one), unit);
    return text;
}

const char *format_bytes(uint64_t size_bytes, char text[static FORMAT_TEXT_BYTES])
{
    static const char *const units[] = {"KiB", "MiB", "GiB", "TiB"};
    uint64_t one = 1024;
    size_t i = 0;

    if (size_bytes < 1024) {
        (void)snprintf(text, FORMAT_TEXT_BYTES, "%llu B", (unsigned long long)size_bytes);
        return text;
    }
    while (i < 3 && size_bytes / one >= 1024) {
        one *= 1024;
        i++;
    }
    return with_unit(size_bytes, one, units[i], text);
}

const char *format_ms(uint64_t ms, char text[static FORMAT_TEXT_BYTES])
{
    static const struct {
        uint64_t ms;
        char name;
    } units[] = {{DAY_MS, 'd'}, {HOUR_MS, 'h'}, {MINUTE_MS, 'm'}, {SECOND_MS, 's'}};
    size_t i = 0;

    if (ms < SECOND_MS) {
        (void)snprintf(text, FORMAT_TEXT_BYTES, "%llu ms", (unsigned long long)ms);
        return text;
    }
    if (ms < MINUTE_MS) {
        return with_unit(ms, SECOND_MS, "s", text);
    }
    while (ms < units[i].ms) {
        i++;
    }
    (void)snprintf(text, FORMAT_TEXT_BYTES, "%llu%c %02llu%c",
            (unsigned long long)(ms / units[i].ms), units[i].name,
            (unsigned long long)(ms % units[i].ms / units[i + 1].ms), units[i + 1].name);
    return text;
}

const char *format_us(uint64_t us, char text[static FORMAT_TEXT_BYTES])
{
    if (us < 1000) {
        (void)snprintf(text, FORMAT_TEXT_BYTES, "%llu us", (unsigned long long)us);
        return text;
    }
    if (us < UINT64_C(1000) * SECOND_MS) {
        return with_unit(us, 1000, "ms", text);
    }
    return format_ms(us / 1000, text);
}

void format_append(char *text, size_t capacity, const char *format, ...)
{
    size_t used = strlen(text);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text + used, capacity - used, format, args);
    va_end(args);
}

size_t format_control_size(struct bytes text, unsigned *code)
{
    const uint8_t *b = text.data;

    if (b[0] < 0x20 || b[0] == 0x7F) {
        *code = b[0];
        return 1;
    }
    if (b[0] == 0xC2 && text.size > 1 && b[1] >= 0x80 && b[1] < 0xA0) {
        *code = b[1];
        return 2;
    }
    if (b[0] != 0xE2 || text.size < 3 || !bytes_is_utf8(bytes_of(b, 3))) {
        return 0;
    }
    *code = 0x2000U | (b[1] & 0x3FU) << 6 | (b[2] & 0x3FU);
    return (*code >= 0x2028 && *code <= 0x202E) || (*code >= 0x2066 && *code <= 0x2069) ? 3 : 0;
}

const char *format_printable(struct bytes text, char *out, size_t capacity)
{
    size_t used = 0;

    assert(capacity > FORMAT_ESCAPE_BYTES);
    while (text.size > 0 && used + FORMAT_ESCAPE_BYTES < capacity) {
        unsigned code;
        size_t control = format_control_size(text, &code);

        if (control == 0) {
            out[used++] = (char)text.data[0];
        } else if (code <= 0xFF) {
            used += (size_t)snprintf(out + used, capacity - used, "\\x%02x", code);
        } else if (used + sizeof("\\u202e") <= capacity) {
            used += (size_t)snprintf(out + used, capacity - used, "\\u%04x", code);
        } else {
            break;
        }
        text = bytes_skip(text, control == 0 ? 1 : control);
    }
    out[used] = '\0';
    return out;
}

/* Returns the longest prefix of at most `size` bytes that ends with a whole word. */
static struct bytes whole_words(struct bytes text, size_t size)
{
    enum {
        WORD_BYTES_MAX = 24
    };

    assert(size < text.size);
    for (size_t end = size; end > 0 && size - end <= WORD_BYTES_MAX; end--) {
        if (text.data[end] == ' ') {
            return bytes_of(text.data, end);
        }
    }
    return bytes_of(text.data, size);
}

const char *format_shortened(struct bytes text, char *out, size_t capacity)
{
    const char *ending = "";

    assert(capacity >= sizeof("..."));
    if (text.size >= capacity) {
        ending = "...";
        text = bytes_trim_partial_utf8(whole_words(text, capacity - sizeof("...")));
    }
    for (size_t i = 0; i < text.size; i++) {
        out[i] = (char)(text.data[i] == 0 ? ' ' : text.data[i]); /* A NUL would hide the rest. */
    }
    strcpy(out + text.size, ending);
    return out;
}

/* Quotes a word in the shell's $'…' syntax, in which control characters can be escaped. */
static const char *escaped_word(const char *word, char *out, size_t capacity)
{
    struct bytes text = bytes_text(word);
    size_t used = (size_t)snprintf(out, capacity, "$'");

    while (text.size > 0 && used + 3 * FORMAT_ESCAPE_BYTES + 2 <= capacity) {
        uint8_t c = text.data[0];
        unsigned code;

        for (size_t left = format_control_size(text, &code); left > 0; left--) {
            used += (size_t)snprintf(out + used, capacity - used, "\\x%02x", text.data[0]);
            text = bytes_skip(text, 1);
            c = 0;
        }
        if (c != 0) {
            used += (size_t)snprintf(
                    out + used, capacity - used, "%s%c", c == '\'' || c == '\\' ? "\\" : "", c);
            text = bytes_skip(text, 1);
        }
    }
    (void)snprintf(out + used, capacity - used, "'");
    return out;
}

static bool has_control(struct bytes text)
{
    unsigned code;

    while (text.size > 0 && format_control_size(text, &code) == 0) {
        text = bytes_skip(text, 1);
    }
    return text.size > 0;
}

const char *format_shell_word(const char *word, char *out, size_t capacity)
{
    static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                "abcdefghijklmnopqrstuvwxyz0123456789"
                                "_-./,=:@%+";
    size_t used = 1;

    assert(capacity >= 16);
    if (*word != '\0' && strspn(word, plain) == strlen(word)) {
        (void)snprintf(out, capacity, "%s", word);
        return out;
    }
    if (has_control(bytes_text(word))) {
        return escaped_word(word, out, capacity);
    }
    out[0] = '\'';
    for (; *word != '\0' && used + 6 <= capacity; word++) {
        used += (size_t)snprintf(
                out + used, capacity - used, "%s", *word == '\'' ? "'\\''" : (char[]){*word, '\0'});
    }
    (void)snprintf(out + used, capacity - used, "'");
    return out;
}
