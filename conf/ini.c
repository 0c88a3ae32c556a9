#include "conf/ini.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <ini.h>

#include "base/macros.h"
#include "base/xmalloc.h"
#include "conf/table.h"
#include "conf/text.h"

enum {
    FILE_MAX_BYTES = 1 << 20,
    /* inih gets this in place of a semicolon. No valid line contains a control character. */
    HIDDEN_SEMICOLON = '\x01',
};

/* --- the file --- */

int conf_ini_check_encoding(struct bytes *text, struct error *err)
{
    if (text->size > 0 && memchr(text->data, '\0', text->size) != NULL) {
        return error_set(err, ERR_INVALID, "contains NUL bytes, as UTF-16 does; save it as UTF-8");
    }
    *text = bytes_skip(*text, bytes_has_bom(*text) ? BYTES_BOM_SIZE : 0);
    return 0;
}

int conf_ini_load(
        const char *path, void *data, size_t capacity, struct bytes *text, struct error *err)
{
    FILE *file = fopen(path, "rb");
    int rc = 0;

    if (file == NULL) {
        return error_set(err, ERR_IO, "cannot be opened: %s%s", strerror(errno),
                path[0] == '~' ? "; Weft does not expand ~, so write the full path" : "");
    }
    *text = bytes_of(data, fread(data, 1, capacity, file));
    if (ferror(file)) {
        rc = error_set(err, ERR_IO, "cannot be read: %s", strerror(errno));
    } else if (text->size == capacity && fgetc(file) != EOF) {
        rc = error_set(err, ERR_FULL, "is larger than %zu bytes", capacity);
    }
    (void)fclose(file);
    return rc == 0 ? conf_ini_check_encoding(text, err) : rc;
}

/* --- the lines that inih would misread --- */

static int check_bytes(struct bytes line, struct error *err)
{
    if (!bytes_is_utf8(line)) {
        return error_set(err, ERR_INVALID, "the line is not valid UTF-8; save the file as UTF-8");
    }
    for (size_t i = 0; i < line.size; i++) {
        uint8_t c = line.data[i];

        if ((c < 0x20 && c != '\t') || c == 0x7f) {
            return error_set(err, ERR_INVALID,
                    "the line contains the control character 0x%02x; remove it", c);
        }
    }
    return 0;
}

/* inih needs all of a section header, but a pair only up to its equals sign. */
static int check_size(struct bytes line, bool accepts_long_values, struct error *err)
{
    if (line.size <= CONF_LINE_MAX || (accepts_long_values && line.data[0] != '[' &&
                                              memchr(line.data, '=', CONF_LINE_MAX) != NULL)) {
        return 0;
    }
    return error_set(err, ERR_INVALID, "the line is %zu bytes long, but the limit is %d", line.size,
            CONF_LINE_MAX);
}

static int check_section(struct bytes line, struct error *err)
{
    struct bytes trailing = bytes_skip(line, 1);
    struct bytes name = bytes_cut(&trailing, ']');

    if (conf_text_trim(name).size == 0 || conf_text_before_comment(name) < name.size ||
            conf_text_uncomment(trailing).size > 0) {
        return conf_text_reject(
                line, err, "is not a valid section header; write [name] on a line of its own");
    }
    if (name.size > CONF_SECTION_MAX) {
        return conf_text_reject(
                line, err, "has a section name that is longer than %d bytes", CONF_SECTION_MAX);
    }
    return 0;
}

static int check_pair(struct bytes line, struct error *err)
{
    struct bytes value = line;
    struct bytes key = bytes_cut(&value, '=');

    if (line.data[0] == '=') {
        return conf_text_reject(line, err, "has no key before the =");
    }
    if (key.size == 0 || memchr(key.data, ':', key.size) != NULL) {
        return conf_text_reject(line, err, "must have the form key = value");
    }
    return 0;
}

/* --- inih --- */

struct reading {
    const struct conf_ini_reader *reader;
    const char *file;
    struct conf_report *report;
    struct conf_lines lines;
    enum {
        BEFORE_SECTIONS,
        AFTER_HEADER, /* inih has read a section header, but has not reported it yet. */
        IN_ACCEPTED_SECTION,
        IN_REJECTED_SECTION,
    } place;
};

/* Advances to the next valid line, and reports the invalid ones. Returns false at the end. */
static bool next_valid_line(struct reading *r)
{
    while (conf_text_next_line(&r->lines)) {
        struct bytes line = r->lines.line;
        bool is_header = line.data[0] == '[';
        struct error err;
        bool is_valid = check_bytes(line, &err) == 0 &&
                        check_size(line, r->reader->accepts_long_values, &err) == 0 &&
                        (is_header ? check_section(line, &err) : check_pair(line, &err)) == 0;

        if (is_header) {
            r->place = is_valid ? AFTER_HEADER : IN_REJECTED_SECTION;
        }
        if (is_valid) {
            return true;
        }
        conf_report_add(r->report, "%s:%u: %s", r->file, r->lines.number, err.text);
    }
    return false;
}

/* Copies up to CONF_LINE_MAX bytes, and replaces each byte `from` with `to`. */
static char *translate(char out[static CONF_LINE_MAX + 1], struct bytes text, char from, char to)
{
    text.size = MIN(text.size, CONF_LINE_MAX);
    for (size_t i = 0; i < text.size; i++) {
        out[i] = text.data[i] == from ? to : (char)text.data[i];
    }
    out[text.size] = '\0';
    return out;
}

/* Supplies inih with a line, as fgets would. inih reports only pairs, so each section header is
 * followed by a pair without a key. */
static char *supply_line(char *buffer, int capacity, void *reading)
{
    struct reading *r = reading;

    /* Newer releases of inih use a small buffer to skip the rest of a line of the maximum size. */
    if (capacity <= CONF_LINE_MAX) {
        return NULL;
    }
    if (r->place == AFTER_HEADER) {
        return strcpy(buffer, "=");
    }
    return next_valid_line(r) ? translate(buffer, r->lines.line, ';', HIDDEN_SEMICOLON) : NULL;
}

static const char *restore(char out[static CONF_LINE_MAX + 1], const char *text)
{
    return translate(out, conf_text_trim(bytes_text(text)), HIDDEN_SEMICOLON, ';');
}

static void report_pair(const struct reading *r, const char *section, const char *key)
{
    struct bytes value = r->lines.line;
    char *text;

    (void)bytes_cut(&value, '=');
    value = conf_text_trim(value);
    text = memcpy(xcalloc(value.size + 1, 1), value.data, value.size);
    r->reader->pair(r->reader->owner, r->lines.number, section, key, text);
    free(text);
}

static int on_pair(void *reading, const char *section, const char *key, const char *value)
{
    struct reading *r = reading;
    unsigned line = r->lines.number;
    char texts[2][CONF_LINE_MAX + 1];

    (void)value;
    section = restore(texts[0], section);
    key = restore(texts[1], key);
    if (r->place == AFTER_HEADER) {
        bool is_accepted = r->reader->section(r->reader->owner, line, section);

        r->place = is_accepted ? IN_ACCEPTED_SECTION : IN_REJECTED_SECTION;
    } else if (r->place == IN_ACCEPTED_SECTION) {
        report_pair(r, section, key);
    } else if (r->place == BEFORE_SECTIONS) {
        conf_report_add(r->report,
                "%s:%u: %s: appears before the first section; add a section header such as [node] "
                "above it",
                r->file, line, key);
    }
    return 1;
}

bool conf_ini_read(struct bytes text, const char *file, const struct conf_ini_reader *reader,
        struct conf_report *report)
{
    struct reading r = {.reader = reader, .file = file, .report = report, .lines.rest = text};
    struct error err;
    int code;

    if (conf_ini_check_encoding(&r.lines.rest, &err) != 0) {
        conf_report_add(report, "%s: %s", file, err.text);
        return false;
    }
    code = ini_parse_stream(supply_line, &r, on_pair, &r);
    assert(code == 0 && r.lines.rest.size == 0); /* inih gets only valid lines. */
    return true;
}

bool conf_ini_read_file(
        const char *file, const struct conf_ini_reader *reader, struct conf_report *report)
{
    uint8_t *data = xmalloc(FILE_MAX_BYTES); /* This is too large for the stack of a thread. */
    struct bytes text = {0};
    struct error err;
    bool is_read = conf_ini_load(file, data, FILE_MAX_BYTES, &text, &err) == 0;

    if (is_read) {
        is_read = conf_ini_read(text, file, reader, report);
    } else {
        conf_report_add(report, "%s: %s", file, err.text);
    }
    free(data);
    return is_read;
}

/* --- a file of settings --- */

struct settings {
    struct conf *conf;
    struct conf_report *report;
};

static bool on_section(void *owner, unsigned line, const char *name)
{
    const struct settings *s = owner;
    char hint[CONF_HINT_BYTES];
    bool is_section = conf_find(name, NULL) != NULL;

    if (!is_section) {
        conf_report_add(s->report, "%s:%u: [%s]: there is no such section%s", s->conf->file, line,
                name, conf_hint_section(name, hint));
    }
    return is_section;
}

static void on_setting(
        void *owner, unsigned line, const char *section, const char *key, const char *value)
{
    const struct settings *s = owner;
    const struct conf_setting *setting = conf_find(section, key);
    char hint[CONF_HINT_BYTES];

    if (setting == NULL) {
        conf_report_add(s->report, "%s:%u: %s.%s: there is no such setting%s", s->conf->file, line,
                section, key, conf_hint_setting(section, key, hint));
        return;
    }
    conf_assign(
            s->conf, setting, bytes_text(value), (struct conf_origin){CONF_FILE, line}, s->report);
}

void conf_read_text(struct conf *conf, struct bytes text, struct conf_report *report)
{
    struct settings s = {conf, report};
    const struct conf_ini_reader reader = {&s, on_section, on_setting, .accepts_long_values = true};

    (void)conf_ini_read(text, conf->file, &reader, report);
}

void conf_read_file(struct conf *conf, const char *path, struct conf_report *report)
{
    struct settings s = {conf, report};
    const struct conf_ini_reader reader = {&s, on_section, on_setting, .accepts_long_values = true};

    (void)snprintf(conf->file, sizeof(conf->file), "%s", path);
    (void)conf_ini_read_file(path, &reader, report);
}
