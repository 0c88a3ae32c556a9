#include "base/text/write_json.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/text/format.h"

void json_write(struct writer *w, const char *text)
{
    writer_put(w, bytes_text(text));
}

/* Avoids snprintf, which would account for a third of the time to list many KV entries. */
void json_write_number(struct writer *w, uint64_t number)
{
    char digits[20];
    size_t first = sizeof(digits);

    do {
        digits[--first] = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    writer_put(w, bytes_of(digits + first, sizeof(digits) - first));
}

void json_write_digits(struct writer *w, uint64_t number)
{
    json_write(w, "\"");
    json_write_number(w, number);
    json_write(w, "\"");
}

/* Returns the size of the first character, or 0 if it is not valid UTF-8. */
static size_t character_bytes(struct bytes text)
{
    for (size_t size = 1; size <= 4 && size <= text.size; size++) {
        if (bytes_is_utf8(bytes_of(text.data, size))) {
            return size;
        }
    }
    return 0;
}

/* Avoids snprintf, because the node escapes up to a megabyte of kept KV entries in one turn of its
 * event loop. */
static void write_character(struct writer *w, struct bytes character)
{
    static const char LETTERS[] = {['\b'] = 'b',
            ['\t'] = 't',
            ['\n'] = 'n',
            ['\f'] = 'f',
            ['\r'] = 'r',
            ['"'] = '"',
            ['\\'] = '\\'};
    static const char HEX[] = "0123456789abcdef";
    uint8_t first = character.data[0];

    if (first < sizeof(LETTERS) && LETTERS[first] != '\0') {
        const char escape[] = {'\\', LETTERS[first]};

        writer_put(w, bytes_of(escape, sizeof(escape)));
    } else if (first < 0x20) {
        const char escape[] = {'\\', 'u', '0', '0', HEX[first >> 4], HEX[first & 0xf]};

        writer_put(w, bytes_of(escape, sizeof(escape)));
    } else {
        writer_put(w, character);
    }
}

/* Writes the leading ASCII characters that need no escape, as far as they fit, and returns their
 * number. */
static size_t write_unescaped_prefix(struct writer *w, struct bytes text)
{
    size_t room = w->capacity - w->size;
    size_t size = 0;

    while (size < text.size && size < room && text.data[size] >= ' ' && text.data[size] < 0x80 &&
            text.data[size] != '"' && text.data[size] != '\\') {
        size++;
    }
    writer_put(w, bytes_of(text.data, size));
    return size;
}

/* Writes the first character, and returns its size. */
static size_t write_first_character(struct writer *w, struct bytes text)
{
    size_t size = character_bytes(text);

    if (size == 0) {
        json_write(w, "\xef\xbf\xbd");
        return 1;
    }
    write_character(w, bytes_of(text.data, size));
    return size;
}

/* Writes the escaped text. If `w` fills up, the output still ends with a complete character. */
static void write_characters(struct writer *w, struct bytes text)
{
    while (text.size > 0 && !w->failed) {
        size_t size = write_unescaped_prefix(w, text);

        text = bytes_skip(text, size == 0 ? write_first_character(w, text) : size);
    }
}

void json_write_text(struct writer *w, struct bytes text)
{
    json_write(w, "\"");
    write_characters(w, text);
    json_write(w, "\"");
}

int json_write_end(struct writer *w)
{
    writer_u8(w, '\0');
    return w->failed ? ERR_FULL : 0;
}

/* Writes the first character, escaped if a terminal could act on it, and returns its size. */
static size_t write_printable_character(struct writer *w, struct bytes text)
{
    char escape[sizeof("\\u202e")];
    unsigned code;
    size_t size = format_control_size(text, &code);

    if (size == 0 || code < 0x7F) {
        return write_first_character(w, text);
    }
    (void)snprintf(escape, sizeof(escape), "\\u%04x", code & 0xFFFFU);
    json_write(w, escape);
    return size;
}

const char *json_quote(struct bytes text, char *out, size_t capacity)
{
    struct writer w = writer_of(out, capacity - 2);

    assert(capacity >= 3);
    json_write(&w, "\"");
    while (text.size > 0 && !w.failed) {
        text = bytes_skip(text, write_printable_character(&w, text));
    }
    memcpy(out + w.size, "\"", 2);
    return out;
}
