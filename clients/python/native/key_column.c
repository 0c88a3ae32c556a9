#include "clients/python/native/key_column.h"

#include <string.h>

#include "base/bytes.h"
#include "base/macros.h"
#include "clients/c/weft.h"

enum {
    DIGITS_BYTES = 20, /* The longest text of an integer, with its sign. */
    VIEW_BYTES = 16,
    VIEW_INLINE_BYTES = 12, /* A value of up to this size is stored in its view. */
};

/* The positions in an array's list of buffers. */
enum {
    BUFFER_VALIDITY,
    BUFFER_ITEMS,
    BUFFER_DATA, /* Views have any number of these, and then a buffer with their sizes. */
};

/* Returns an item of an array of signed integers, which need not be aligned. */
static inline int64_t signed_at(const void *items, size_t item_bytes, int64_t index)
{
    const uint8_t *at = (const uint8_t *)items + (size_t)index * item_bytes;
    int16_t i16;
    int32_t i32;
    int64_t i64;

    switch (item_bytes) {
    case 1:
        return (int8_t)*at;
    case 2:
        memcpy(&i16, at, sizeof(i16));
        return i16;
    case 4:
        memcpy(&i32, at, sizeof(i32));
        return i32;
    default:
        memcpy(&i64, at, sizeof(i64));
        return i64;
    }
}

/* --- types --- */

/* Reads a text of a schema's metadata, which follows its size, and moves `at` past it. */
static struct bytes take_text(const char **at)
{
    struct bytes text = bytes_of(*at + sizeof(int32_t), (size_t)signed_at(*at, sizeof(int32_t), 0));

    *at += sizeof(int32_t) + text.size;
    return text;
}

/* An extension type gives its bytes another meaning, so equal values may have different bytes. */
static bool is_extension(const struct arrow_schema *schema)
{
    const char *at = schema->metadata;
    int64_t pairs;

    if (at == NULL) {
        return false;
    }
    pairs = signed_at(at, sizeof(int32_t), 0);
    at += sizeof(int32_t);
    for (int64_t i = 0; i < pairs; i++) {
        if (bytes_equal_text(take_text(&at), "ARROW:extension:name")) {
            return true;
        }
        (void)take_text(&at);
    }
    return false;
}

static bool is_integer(struct key_format format)
{
    return format.layout == KEY_LAYOUT_SIGNED || format.layout == KEY_LAYOUT_UNSIGNED;
}

static int read_format(
        const struct arrow_schema *schema, struct key_format *format, struct error *err)
{
    static const struct {
        const char *name;
        struct key_format format;
    } formats[] = {
            {"n", {KEY_LAYOUT_NULL, 0}},
            {"c", {KEY_LAYOUT_SIGNED, 1}},
            {"s", {KEY_LAYOUT_SIGNED, 2}},
            {"i", {KEY_LAYOUT_SIGNED, 4}},
            {"l", {KEY_LAYOUT_SIGNED, 8}},
            {"C", {KEY_LAYOUT_UNSIGNED, 1}},
            {"S", {KEY_LAYOUT_UNSIGNED, 2}},
            {"I", {KEY_LAYOUT_UNSIGNED, 4}},
            {"L", {KEY_LAYOUT_UNSIGNED, 8}},
            {"u", {KEY_LAYOUT_OFFSETS, 4}},
            {"z", {KEY_LAYOUT_OFFSETS, 4}},
            {"U", {KEY_LAYOUT_OFFSETS, 8}},
            {"Z", {KEY_LAYOUT_OFFSETS, 8}},
            {"vu", {KEY_LAYOUT_VIEWS, VIEW_BYTES}},
            {"vz", {KEY_LAYOUT_VIEWS, VIEW_BYTES}},
    };
    struct bytes name = bytes_text(schema->format);
    uint64_t width;

    if (is_extension(schema)) {
        return error_set(err, ERR_INVALID,
                "the keys have an extension type; cast them to integers, strings or bytes");
    }
    for (size_t i = 0; i < COUNT_OF(formats); i++) {
        if (bytes_equal_text(name, formats[i].name)) {
            *format = formats[i].format;
            return 0;
        }
    }
    if (bytes_starts_with(name, bytes_text("w:")) && bytes_to_u64(bytes_skip(name, 2), &width)) {
        *format = (struct key_format){KEY_LAYOUT_FIXED, (size_t)width};
        return 0;
    }
    if (bytes_equal_text(name, "+s")) {
        return error_set(err, ERR_INVALID, "the keys are a table or a struct; pass one column");
    }
    return error_set(err, ERR_INVALID,
            "the keys have Arrow's format \"%s\"; cast them to strings, bytes or integers of up to "
            "64 bits",
            schema->format);
}

int key_column_read_type(
        const struct arrow_schema *schema, struct key_type *type, struct error *err)
{
    *type = (struct key_type){.is_dictionary = schema->dictionary != NULL};
    if (schema->dictionary == NULL) {
        return read_format(schema, &type->values, err);
    }
    if (read_format(schema, &type->indices, err) != 0) {
        return ERR_INVALID;
    }
    if (!is_integer(type->indices) || schema->dictionary->dictionary != NULL) {
        return error_set(err, ERR_INVALID,
                "the keys are an unusual dictionary; cast them to the type of their values");
    }
    return read_format(schema->dictionary, &type->values, err);
}

/* --- values ---
 *
 * A *row* is an index into an array. A *position* is an index into the array's buffers, which
 * begin earlier if the array is a slice. */

static bool has_buffers(struct key_format format, const struct arrow_array *array)
{
    bool has_data = format.layout == KEY_LAYOUT_OFFSETS || format.layout == KEY_LAYOUT_VIEWS;

    if (array == NULL || array->length < 0 || array->offset < 0) {
        return false;
    }
    if (format.layout == KEY_LAYOUT_NULL || array->length == 0) {
        return true;
    }
    if (array->n_buffers <= (has_data ? BUFFER_DATA : BUFFER_ITEMS)) {
        return false;
    }
    return array->buffers[BUFFER_ITEMS] != NULL || format.item_bytes == 0;
}

static inline bool is_null(struct key_format format, const struct arrow_array *array, int64_t row)
{
    uint64_t position = (uint64_t)(array->offset + row);
    const uint8_t *validity;

    if (format.layout == KEY_LAYOUT_NULL) {
        return true;
    }
    validity = array->buffers[BUFFER_VALIDITY];
    return validity != NULL && (validity[position / 8] >> position % 8 & 1) == 0;
}

/* Returns an integer of any format. A negative one is in two's complement. */
static inline uint64_t integer_at(
        struct key_format format, const struct arrow_array *array, int64_t position)
{
    uint64_t bits = (uint64_t)signed_at(array->buffers[BUFFER_ITEMS], format.item_bytes, position);

    if (format.layout == KEY_LAYOUT_UNSIGNED) {
        return bits & UINT64_MAX >> (64 - 8 * format.item_bytes);
    }
    return bits;
}

/* Writes the decimal text of an integer to the end of `digits`. */
static inline struct bytes text_of_integer(
        struct key_format format, uint64_t bits, uint8_t digits[static DIGITS_BYTES])
{
    bool is_negative = format.layout == KEY_LAYOUT_SIGNED && bits > INT64_MAX;
    uint64_t rest = is_negative ? 0 - bits : bits;
    size_t start = DIGITS_BYTES;

    do {
        digits[--start] = (uint8_t)('0' + rest % 10);
        rest /= 10;
    } while (rest > 0);
    if (is_negative) {
        digits[--start] = '-';
    }
    return bytes_of(digits + start, DIGITS_BYTES - start);
}

/* Finds a range of a buffer that has `limit` bytes. Returns false if it is outside the buffer. */
static inline bool find_range(
        const uint8_t *buffer, int64_t limit, int64_t start, int64_t end, struct bytes *range)
{
    if (start < 0 || end < start || end > limit || (buffer == NULL && end > start)) {
        return false;
    }
    *range = end == start ? bytes_of("", 0) : bytes_of(buffer + start, (size_t)(end - start));
    return true;
}

static inline bool find_between_offsets(struct key_format format, const struct arrow_array *array,
        int64_t position, struct bytes *key)
{
    const void *offsets = array->buffers[BUFFER_ITEMS];

    return find_range(array->buffers[BUFFER_DATA],
            signed_at(offsets, format.item_bytes, array->offset + array->length),
            signed_at(offsets, format.item_bytes, position),
            signed_at(offsets, format.item_bytes, position + 1), key);
}

/* A view has four fields of 32 bits: the size, a prefix, the number of a buffer, and an offset. */
static inline bool find_in_view(
        const struct arrow_array *array, int64_t position, struct bytes *key)
{
    const uint8_t *view = (const uint8_t *)array->buffers[BUFFER_ITEMS] + position * VIEW_BYTES;
    int64_t size = signed_at(view, sizeof(int32_t), 0);
    int64_t buffer = signed_at(view, sizeof(int32_t), 2);
    int64_t start = signed_at(view, sizeof(int32_t), 3);
    int64_t last = array->n_buffers - 1;

    if (size <= VIEW_INLINE_BYTES) {
        return find_range(view + sizeof(int32_t), VIEW_INLINE_BYTES, 0, size, key);
    }
    if (buffer < 0 || BUFFER_DATA + buffer >= last) {
        return false;
    }
    return find_range(array->buffers[BUFFER_DATA + buffer],
            signed_at(array->buffers[last], sizeof(int64_t), buffer), start, start + size, key);
}

/* Finds the key of a row that is not null. Returns false if the array is malformed. */
static inline bool find_value(struct key_format format, const struct arrow_array *array,
        int64_t row, uint8_t digits[static DIGITS_BYTES], struct bytes *key)
{
    int64_t position = array->offset + row;
    int64_t width = (int64_t)format.item_bytes;

    switch (format.layout) {
    case KEY_LAYOUT_SIGNED:
    case KEY_LAYOUT_UNSIGNED:
        *key = text_of_integer(format, integer_at(format, array, position), digits);
        return true;
    case KEY_LAYOUT_FIXED:
        return find_range(array->buffers[BUFFER_ITEMS], INT64_MAX, position * width,
                (position + 1) * width, key);
    case KEY_LAYOUT_OFFSETS:
        return find_between_offsets(format, array, position, key);
    case KEY_LAYOUT_VIEWS:
        return find_in_view(array, position, key);
    case KEY_LAYOUT_NULL:
        break;
    }
    return false;
}

/* Finds the key of any row. Returns false if the column is malformed. */
static inline bool find_key(const struct key_type *type, const struct arrow_array *column,
        int64_t row, uint8_t digits[static DIGITS_BYTES], struct bytes *key)
{
    *key = bytes_of("", 0);
    if (type->is_dictionary) {
        if (is_null(type->indices, column, row)) {
            return true;
        }
        row = (int64_t)integer_at(type->indices, column, column->offset + row);
        column = column->dictionary;
        if (row < 0 || row >= column->length) {
            return false;
        }
    }
    return is_null(type->values, column, row) || find_value(type->values, column, row, digits, key);
}

int key_column_find_owners(const struct key_type *type, const struct arrow_array *column,
        const uint64_t *nodes, size_t nodes_count, uint64_t *owners, struct error *err)
{
    if (!has_buffers(type->values, type->is_dictionary ? column->dictionary : column) ||
            (type->is_dictionary && !has_buffers(type->indices, column))) {
        return error_set(err, ERR_INVALID, "the column of keys lacks a buffer of its type");
    }
    for (int64_t row = 0; row < column->length; row++) {
        uint8_t digits[DIGITS_BYTES];
        struct bytes key;

        if (!find_key(type, column, row, digits, &key)) {
            return error_set(err, ERR_INVALID,
                    "the column of keys is malformed: a row points outside its buffers");
        }
        owners[row] = weft_peers_owner(nodes, nodes_count, key.data, key.size);
    }
    return 0;
}
