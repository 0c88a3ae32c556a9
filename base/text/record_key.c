#include "base/text/record_key.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/json_walk.h"

/* --- fields --- */

static void add_field(struct record_key_finder *k, uint64_t number)
{
    *ARRAY_PUSH(k->fields, k->fields_count) = number;
    k->last = MAX(number, k->last);
}

void record_key_init(struct record_key_finder *k, const struct record_key_options *options)
{
    struct bytes numbers = bytes_text(options->numbers == NULL ? "" : options->numbers);
    uint64_t number;

    *k = (struct record_key_finder){.options = *options};
    if (options->field != 0) {
        add_field(k, options->field);
    }
    while (numbers.size > 0 && bytes_to_u64(bytes_take_field(&numbers, ','), &number)) {
        add_field(k, number);
    }
}

void record_key_close(struct record_key_finder *k)
{
    csv_header_close(&k->header);
    free(k->scratch);
    free(k->fields);
    free(k->joined.data);
    *k = (struct record_key_finder){0};
}

bool record_key_has_header(const struct record_key_options *options)
{
    return options->kind == RECORD_KEY_CSV && (options->name != NULL || options->has_header);
}

bool record_key_is_whole(const struct record_key_options *options)
{
    return options->name == NULL && options->numbers == NULL && options->field == 0;
}

bool record_key_is_substring(const struct record_key_options *options)
{
    return options->kind == RECORD_KEY_FIELD && options->numbers == NULL;
}

/* --- headers --- */

/* Looks up the key's columns. A name with commas is tried as a single column first, and then as
 * a list. */
static int find_columns(struct record_key_finder *k, struct error *err)
{
    struct bytes list = bytes_text(k->options.name);
    uint64_t number;

    if (csv_header_find(&k->header, list, &number, NULL) == 0) {
        add_field(k, number);
        return 0;
    }
    do {
        if (csv_header_find(&k->header, bytes_take_field(&list, ','), &number, err) != 0) {
            return ERR_INVALID;
        }
        add_field(k, number);
    } while (list.size > 0);
    return 0;
}

static int check_last_column(const struct record_key_finder *k, struct error *err)
{
    if (k->last <= k->columns) {
        return 0;
    }
    return error_set(err, ERR_INVALID,
            "has only %llu columns in its header, so there is no column %llu",
            (unsigned long long)k->columns, (unsigned long long)k->last);
}

int record_key_take_header(
        struct record_key_finder *k, struct bytes record, bool *is_first, struct error *err)
{
    struct csv_header header;
    bool is_same;

    if (memchr(record.data, '\0', record.size) != NULL) {
        return error_set(err, ERR_INVALID,
                "has NUL bytes in its header; if it is UTF-16, convert it to UTF-8");
    }
    csv_header_init(&header, record, k->options.format);
    *is_first = k->header.names == NULL;
    if (*is_first) {
        k->header = header;
        k->columns = header.count;
        return k->options.name != NULL ? find_columns(k, err) : check_last_column(k, err);
    }
    is_same = csv_header_equals(&header, &k->header);
    csv_header_close(&header);
    return is_same ? 0
                   : error_set(err, ERR_INVALID,
                             "has different columns from the previous file; send it to another "
                             "stage");
}

/* --- JSON members ---
 *
 * This section finds the text of one member of an object.
 *
 * `name` is looked up as a member of the object first, and then as a path, in which a.b means
 * the member b of a. */

/* Decodes a JSON string. Returns false if it contains an unpaired surrogate. */
static bool decode(struct bytes string, uint8_t *scratch, size_t capacity, struct bytes *text)
{
    struct writer w = writer_of(scratch, capacity);

    if (memchr(string.data, '\\', string.size) == NULL) {
        *text = bytes_of(string.data + 1, string.size - 2);
        return true;
    }
    if (!json_walk_text(string, &w)) {
        return false;
    }
    *text = writer_bytes(&w);
    return true;
}

/* Finds the last member with this name, and leaves `value` empty if there is none. Returns false
 * if the text is not an object. */
static bool find_member(
        struct bytes object, struct bytes wanted, uint8_t *scratch, struct bytes *value)
{
    struct json_walk walk;
    struct bytes name;
    struct bytes found;

    *value = bytes_of(NULL, 0);
    if (!json_walk_enter(object, '{', &walk)) {
        return false;
    }
    while (json_walk_next(&walk, &name, &found)) {
        if (decode(name, scratch, object.size, &name) && bytes_equal(name, wanted)) {
            *value = found;
        }
    }
    return json_walk_is_complete(&walk);
}

/* Descends into nested objects until the rest of the path is the name of a member. */
static bool find_value(
        struct bytes object, struct bytes path, uint8_t *scratch, struct bytes *value)
{
    bool is_object = find_member(object, path, scratch, value);

    while (is_object && value->size == 0) {
        struct bytes first = bytes_cut(&path, '.');

        if (first.size == 0 || !find_member(object, first, scratch, &object) || object.size == 0 ||
                object.data[0] != '{') {
            break;
        }
        (void)find_member(object, path, scratch, value);
    }
    return is_object;
}

/* `text` is borrowed from the record, or written to `scratch`, which has at least the record's
 * size. */
static enum record_key_status find_json_member(
        struct bytes record, struct bytes name, uint8_t *scratch, struct bytes *text)
{
    struct bytes object = bytes_line(record);
    struct bytes value;

    *text = bytes_of(NULL, 0);
    while (object.size > 0 && (object.data[0] == ' ' || object.data[0] == '\t')) {
        object = bytes_skip(object, 1);
    }
    if (object.size == 0) {
        return RECORD_KEY_MISSING;
    }
    if (!find_value(object, name, scratch, &value)) {
        return RECORD_KEY_NOT_OBJECT;
    }
    if (value.size == 0 || bytes_equal_text(value, "null")) {
        return RECORD_KEY_MISSING;
    }
    if (value.data[0] == '{' || value.data[0] == '[') {
        return RECORD_KEY_NOT_SCALAR;
    }
    if (value.data[0] == '"' && !decode(value, scratch, record.size, &value)) {
        return RECORD_KEY_SURROGATE;
    }
    *text = value;
    return RECORD_KEY_FOUND;
}

/* --- one key --- */

/* Finds the text of field `number`. Returns false if the record lacks that field. Inline because
 * it runs for every record. */
static inline bool find_field(
        struct record_key_finder *k, struct bytes record, uint64_t number, struct bytes *text)
{
    struct csv_format format = k->options.format;
    struct bytes field;
    bool is_found;

    if (k->options.kind == RECORD_KEY_CSV) {
        is_found = csv_field(record, number, format, &field);
        *text = csv_value(field, format, k->scratch);
        return is_found;
    }
    record = bytes_line(record);
    is_found = csv_plain_field(record, number, format.delimiter, &field);
    *text = field;
    return is_found && field.size < record.size; /* A line without any delimiter has no fields. */
}

static void append_key_part(struct record_key_finder *k, struct bytes text)
{
    struct writer *w = &k->joined;

    if (w->capacity - w->size <= text.size) {
        w->data = array_reserve(w->data, &w->capacity, w->size + text.size + 1, 1);
    }
    writer_put(w, text);
    writer_u8(w, RECORD_KEY_SEPARATOR);
}

/* Returns the composite key without its trailing separator. */
static struct bytes joined(const struct record_key_finder *k)
{
    return bytes_of(k->joined.data, k->joined.size - 1);
}

static bool find_several(struct record_key_finder *k, struct bytes record, struct bytes *key)
{
    struct bytes text;

    k->joined.size = 0;
    for (size_t i = 0; i < k->fields_count; i++) {
        if (!find_field(k, record, k->fields[i], &text)) {
            return false;
        }
        append_key_part(k, text);
    }
    *key = joined(k);
    return true;
}

static inline enum record_key_status find_fields(
        struct record_key_finder *k, struct bytes record, struct bytes *key)
{
    if (k->fields_count == 1 ? find_field(k, record, k->fields[0], key)
                             : find_several(k, record, key)) {
        return RECORD_KEY_FOUND;
    }
    *key = bytes_of(record.data, 0);
    return RECORD_KEY_MISSING;
}

/* True if the record has text in a field after the last column. */
static bool has_more_text(const struct record_key_finder *k, struct bytes record)
{
    struct csv_fields fields = csv_fields_of(record, k->options.format);
    struct bytes field;
    bool has_text = false;

    for (uint64_t i = 1; csv_next_field(&fields, &field); i++) {
        has_text |= i > k->columns && csv_value(field, k->options.format, k->scratch).size > 0;
    }
    return has_text;
}

/* True if another common delimiter would divide a record that has a single field. */
static bool has_other_delimiter(struct bytes record, struct csv_format format)
{
    struct bytes field;

    for (const char *other = CSV_COMMON_DELIMITERS; *other != '\0'; other++) {
        format.delimiter = (uint8_t)*other;
        if (csv_field(record, 2, format, &field)) {
            return true;
        }
    }
    return false;
}

/* Finds the key of a single field while the number of columns is unknown. That number stays
 * unknown, because the record may be a title above a wider table. */
__attribute__((noinline)) static enum record_key_status find_only_field(
        struct record_key_finder *k, struct bytes record, struct bytes *key)
{
    bool is_doubtful = has_other_delimiter(record, k->options.format);

    k->has_lone_field |= !is_doubtful && bytes_line(record).size > 0;
    if (!k->has_lone_field) {
        *key = bytes_of(record.data, 0);
        return RECORD_KEY_MISSING;
    }
    (void)find_fields(k, record, key);
    return is_doubtful ? RECORD_KEY_UNEVEN : RECORD_KEY_FOUND;
}

static enum record_key_status find_csv(
        struct record_key_finder *k, struct bytes record, uint64_t fields, struct bytes *key)
{
    if (k->columns == 0 && fields == 1 && k->last == 1) {
        return find_only_field(k, record, key);
    }
    /* The record is too short to contain the key. A record with a single field, such as a blank line,
     * has a key only if the file is known to have a single column. */
    if (fields < k->last || (fields == 1 && k->columns != 1)) {
        *key = bytes_of(record.data, 0);
        return RECORD_KEY_MISSING;
    }
    if (k->columns == 0) {
        k->columns = fields;
    }
    /* Text after the last column suggests an unquoted separator, which may have shifted the key into
     * another field. A key in the first field cannot be shifted. */
    if (k->last > 1 && fields > k->columns && has_more_text(k, record)) {
        return RECORD_KEY_SHIFTED;
    }
    (void)find_fields(k, record, key);
    return fields == k->columns ? RECORD_KEY_FOUND : RECORD_KEY_UNEVEN;
}

/* Finds a JSON key. A name with commas is tried as a single member first, and then as a list. */
static enum record_key_status find_json(
        struct record_key_finder *k, struct bytes record, struct bytes *key)
{
    struct bytes list = bytes_text(k->options.name);
    enum record_key_status status = find_json_member(record, list, k->scratch, key);

    if (status != RECORD_KEY_MISSING || memchr(list.data, ',', list.size) == NULL) {
        return status;
    }
    k->joined.size = 0;
    do {
        status = find_json_member(record, bytes_take_field(&list, ','), k->scratch, key);
        append_key_part(k, *key);
    } while (status == RECORD_KEY_FOUND && list.size > 0);
    *key = status == RECORD_KEY_FOUND ? joined(k) : bytes_of(NULL, 0);
    return status;
}

enum record_key_status record_key_find(
        struct record_key_finder *k, struct bytes record, uint64_t fields, struct bytes *key)
{
    if (record.size >= k->scratch_capacity) {
        k->scratch = array_reserve(k->scratch, &k->scratch_capacity, record.size + 1, 1);
    }
    switch (k->options.kind) {
    case RECORD_KEY_LINE:
        *key = bytes_line(record);
        break;
    case RECORD_KEY_FIELD:
        return find_fields(k, record, key);
    case RECORD_KEY_CSV:
        return find_csv(k, record, fields, key);
    case RECORD_KEY_JSON:
        return find_json(k, record, key);
    }
    return RECORD_KEY_FOUND;
}
