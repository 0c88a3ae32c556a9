#include "conf/ini.h"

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
};

/* --- the file --- */

static const struct {
    const char *bytes;
    size_t size;
    const char *name;
} wide_marks[] = {/* UTF-32 first: its mark begins with that of UTF-16 */
        {"\xff\xfe\0\0", 4, "UTF-32"}, {"\0\0\xfe\xff", 4, "UTF-32"}, {"\xff\xfe", 2, "UTF-16"},
        {"\xfe\xff", 2, "UTF-16"}};

static const char *wide_encoding(struct bytes text)
{
    const uint8_t *b = text.data;

    for (size_t i = 0; i < COUNT_OF(wide_marks); i++) {
        if (bytes_starts_with(text, bytes_of(wide_marks[i].bytes, wide_marks[i].size))) {
            return wide_marks[i].name;
        }
    }
    /* In UTF-16 every other byte of ASCII text is zero. */
    return text.size >= 4 && (b[0] == 0) != (b[1] == 0) && (b[0] == 0) == (b[2] == 0) &&
                           (b[1] == 0) == (b[3] == 0)
                   ? "UTF-16"
                   : NULL;
}

int conf_ini_check_encoding(struct bytes *text, struct error *err)
{
    const char *wide = wide_encoding(*text);

    if (wide != NULL) {
        return error_set(err, ERR_INVALID, "is encoded in %s; save it as UTF-8", wide);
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

/* --- one line --- */

/* Returns the index of the first `byte` in `b`, or the size of `b` if there is none. */
static size_t index_of(struct bytes b, char byte)
{
    size_t i = 0;

    while (i < b.size && b.data[i] != (uint8_t)byte) {
        i++;
    }
    return i;
}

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
    if (line.size > CONF_LINE_MAX) {
        return error_set(err, ERR_INVALID, "the line is %zu bytes long, but the limit is %d",
                line.size, CONF_LINE_MAX);
    }
    return 0;
}

/* Validates a section header, and sets `*name` to the text between the brackets. */
static int check_section(struct bytes line, struct bytes *name, struct error *err)
{
    size_t end = index_of(line, ']');
    struct bytes trailing = end == line.size ? line : conf_text_skip(bytes_skip(line, end + 1));

    *name = conf_text_trim(bytes_of(line.data + 1, end - 1));
    if (name->size == 0 || conf_text_before_comment(trailing) > 0 ||
            conf_text_before_comment(*name) < name->size) {
        return conf_text_reject(
                line, err, "is not a valid section header; write [name] on a line of its own");
    }
    if (name->size > CONF_SECTION_MAX) {
        return conf_text_reject(
                line, err, "has a section name that is longer than %d bytes", CONF_SECTION_MAX);
    }
    return 0;
}

/* Validates a `key = value` line, and sets `*value` to the text after the equals sign, including
 * any comment. */
static int check_pair(struct bytes line, struct bytes *value, struct error *err)
{
    size_t equals = index_of(line, '=');

    if (equals == line.size || index_of(line, ':') < equals) {
        return conf_text_reject(line, err, "must have the form key = value");
    }
    if (equals == 0) {
        return conf_text_reject(line, err, "has no key before the =");
    }
    *value = conf_text_trim(bytes_skip(line, equals + 1));
    return 0;
}

/* --- all lines --- */

struct reading {
    const struct conf_ini_reader *reader;
    struct bytes rest;
    unsigned line;
    char section[CONF_SECTION_MAX + 1]; /* Empty before the first section header. */
    bool is_wanted; /* The reader has accepted the current section. */
};

/* Consumes one line and returns it without its terminator, which is `\n`, `\r\n` or `\r`. */
static struct bytes take_line(struct reading *r)
{
    size_t size = conf_text_line_size(r->rest);
    struct bytes end = bytes_skip(r->rest, size);

    r->rest = bytes_skip(end, bytes_starts_with(end, bytes_text("\r\n")) ? 2
                              : end.size > 0                             ? 1
                                                                         : 0);
    r->line++;
    return conf_text_trim(bytes_of(end.data - size, size));
}

static void copy(char *to, size_t capacity, struct bytes text)
{
    (void)snprintf(to, capacity, "%.*s", (int)text.size, (const char *)text.data);
}

/* The callback for inih. It ignores the value, which inih truncates at ` ;`. */
static int copy_key(void *to, const char *section, const char *key, const char *value)
{
    (void)section;
    (void)value;
    copy(to, CONF_LINE_MAX + 1, bytes_text(key));
    return 1;
}

static int read_pair(struct reading *r, struct bytes line, struct error *err)
{
    char text[CONF_LINE_MAX + 1];
    char key[CONF_LINE_MAX + 1] = "";
    struct bytes value = {0};

    if (check_pair(line, &value, err) != 0) {
        return ERR_INVALID;
    }
    copy(text, sizeof(text), line);
    (void)ini_parse_string(text, copy_key, key);
    copy(text, sizeof(text), value);
    if (key[0] == '\0') {
        return error_set(err, ERR_INVALID, "the line cannot be parsed");
    }
    if (r->is_wanted) {
        r->reader->pair(r->reader->owner, r->line, r->section, key, text);
    } else if (r->section[0] == '\0') {
        return error_set(err, ERR_INVALID,
                "%s: appears before the first section; add a section header such as [node] above "
                "it",
                key);
    }
    return 0;
}

static int read_section(struct reading *r, struct bytes line, struct error *err)
{
    struct bytes name = {0};

    if (check_section(line, &name, err) != 0) {
        return ERR_INVALID;
    }
    copy(r->section, sizeof(r->section), name);
    r->is_wanted = r->reader->section(r->reader->owner, r->line, r->section);
    return 0;
}

bool conf_ini_read(struct bytes text, const char *file, const struct conf_ini_reader *reader,
        struct conf_report *report)
{
    struct reading r = {.reader = reader, .rest = text};
    struct error err;

    if (conf_ini_check_encoding(&r.rest, &err) != 0) {
        conf_report_add(report, "%s: %s", file, err.text);
        return false;
    }
    while (r.rest.size > 0) {
        struct bytes line = take_line(&r);
        bool is_section = line.size > 0 && line.data[0] == '[';

        if (line.size == 0 || line.data[0] == '#' || line.data[0] == ';') {
            continue;
        }
        if (is_section) { /* The pairs in a section with a malformed header are skipped. */
            copy(r.section, sizeof(r.section), bytes_text("["));
            r.is_wanted = false;
        }
        if (check_bytes(line, &err) != 0 ||
                (is_section ? read_section(&r, line, &err) : read_pair(&r, line, &err)) != 0) {
            conf_report_add(report, "%s:%u: %s", file, r.line, err.text);
        }
    }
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
    const struct conf_ini_reader reader = {&s, on_section, on_setting};

    (void)conf_ini_read(text, conf->file, &reader, report);
}

void conf_read_file(struct conf *conf, const char *path, struct conf_report *report)
{
    struct settings s = {conf, report};
    const struct conf_ini_reader reader = {&s, on_section, on_setting};

    (void)snprintf(conf->file, sizeof(conf->file), "%s", path);
    (void)conf_ini_read_file(path, &reader, report);
}
