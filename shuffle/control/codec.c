#include "shuffle/control/codec.h"

#include <assert.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/base64.h"
#include "base/text/json_walk.h"
#include "base/text/write_json.h"
#include "shuffle/control/member_epochs.h"

enum {
    /* This exceeds the length of every field name and every entry of WORDS. */
    WORD_BYTES = 32,
    /* The most fields that a table can have. */
    FIELDS_MAX = 32,
};

/* The words for enumerations, indexed by kind and by enumerator. */
static const char *const WORDS[][19] = {
        [PHASE] = {"Prepare", "Commit", "Abort"},
        [WHY] = {"barrier", "drain", "outcome", "probe", "well", "awake", "alive", "buried"},
        [STEP] = {"elect", "prepare", "accept", "decided", "cancel", "promise", "written",
                "accepted", "refuse", "want", "state", "blocked", "probe", "reply", "storing",
                "aside", "return", "welcome"},
        [PLACING] = {"ask", "list", "sink", "reject", "placed"},
};

/* The JSON texts of the kinds whose value never varies. */
static const char *const CONSTANTS[] = {
        [RESERVED] = "\"0\"", [UNUSED] = "null", [EMPTY_TEXT] = "\"\""};

#define P(member) offsetof(struct shuffle_cut_placement, member)
#define N(member) offsetof(struct shuffle_name, member)

static const struct field PLACE_FIELDS[] = {
        {"epoch", DIGITS, P(sinks.epoch), 0, 0},
        {"sinks", PACKED_SINKS, P(sinks.packed), 0, 0},
        {"owners", OWNERS, P(sinks.owners), 0, OPTIONAL},
};

static const struct field NAME_FIELDS[] = {
        {"stage", STAGE, N(stage), 0, 0},
        {"name", STAGE, N(name), 0, OPTIONAL},
        {"node", DIGITS, N(node), 0, 0},
        {"generation", DIGITS, N(generation), 0, 0},
        {"number", DIGITS, N(number), 0, 0},
        {"records", DIGITS, N(records), 0, 0},
        {"ended", DIGITS, N(ended), 0, 0},
        {"position", POSITION, N(position), 0, OPTIONAL},
        {"position_at", DIGITS, N(position_at), 0, OPTIONAL},
        {"beginning", DIGITS, N(beginning), 0, OPTIONAL},
        {"began", DIGITS, N(began), 0, OPTIONAL},
        {"removed", BOOLEAN, N(is_removed), 0, OPTIONAL},
        {"reopened", BOOLEAN, N(is_reopened), 0, OPTIONAL},
};

/* --- memory --- */

enum {
    /* The most memory that the texts can need for each byte of a message. The densest text is
     * ["1","1","1"], which becomes a packed sink. */
    TEXTS_PER_BYTE = 2,
};

void control_memory_close(struct control_memory *m)
{
    free(m->texts.bytes);
    for (size_t i = 0; i < CONTROL_LISTS_MAX; i++) {
        free(m->lists[i].bytes);
    }
    *m = (struct control_memory){.lists_count = 0};
}

static uint8_t *reserve(struct control_buffer *buffer, size_t size)
{
    buffer->bytes = array_reserve(buffer->bytes, &buffer->capacity, size, 1);
    return buffer->bytes;
}

/* Room is made for the texts of any message of this size. Unlike lists, the texts cannot grow
 * later, because list elements point to them. */
bool codec_begin(struct control_memory *m, struct bytes json, struct bytes *object)
{
    if (json.size > SHUFFLE_FRAME_MAX) {
        return false;
    }
    (void)reserve(&m->texts, (json.size + 1) * TEXTS_PER_BYTE);
    m->texts_bytes = 0;
    m->lists_count = 0;
    return json_walk_document(json, object);
}

static struct writer begin_text(struct control_memory *m)
{
    return writer_of(m->texts.bytes + m->texts_bytes, m->texts.capacity - m->texts_bytes);
}

static struct bytes end_text(struct control_memory *m, const struct writer *w)
{
    m->texts_bytes += w->size;
    return writer_bytes(w);
}

/* Describes the elements of each kind of list. In JSON, a list is either an array of values or an
 * object of keys and values. A decoded key is stored at the beginning of its element. */
static const struct list_type {
    size_t size;
    enum kind key;
    enum kind value;
    size_t value_at;
    size_t max;
    enum {
        ANY_ORDER,
        ASCENDING,
        DISTINCT,
    } order;
} LISTS[] = {
        [IDS] = {sizeof(uint64_t), NONE, ID, 0, SIZE_MAX, ANY_ORDER},
        [ASCENDING_IDS] = {sizeof(uint64_t), NONE, ID, 0, SIZE_MAX, ASCENDING},
        [GENERATIONS] = {sizeof(uint64_t), NONE, DIGITS, 0, SIZE_MAX, ANY_ORDER},
        [PASSED] = {sizeof(uint64_t), NONE, DIGITS, 0, CONTROL_PARTITIONS_MAX, ANY_ORDER},
        [STAGES] = {sizeof(struct bytes), NONE, STAGE, 0, CONTROL_STAGES_MAX, ANY_ORDER},
        [ASKED] = {sizeof(struct control_asked), ID, DIGITS, offsetof(struct control_asked, token),
                SIZE_MAX, ASCENDING},
        [SINKS] = {sizeof(struct shuffle_member_sink), STAGE, ID,
                offsetof(struct shuffle_member_sink, number), CONTROL_STAGES_MAX, DISTINCT},
        [PLACES] = {sizeof(struct shuffle_cut_placement), STAGE, PLACE, 0, CONTROL_STAGES_MAX,
                DISTINCT},
        [REASONS] = {sizeof(struct stage_reason), STAGE, TEXT, offsetof(struct stage_reason, text),
                CONTROL_STAGES_MAX, DISTINCT},
        [STAGE_NUMBERS] = {sizeof(struct control_stage_number), STAGE, DIGITS,
                offsetof(struct control_stage_number, number), CONTROL_STAGES_MAX, DISTINCT},
        [VOTERS] = {sizeof(struct control_node), ID, ID, offsetof(struct control_node, disk),
                CONTROL_VOTERS_MAX, ASCENDING},
        [LEAVING] = {sizeof(struct control_node), ID, DIGITS,
                offsetof(struct control_node, generation), CONTROL_LEAVING_MAX, ASCENDING},
        [NAMES] = {sizeof(struct shuffle_name), NONE, NAME, 0, CONTROL_NAMES_MAX, ANY_ORDER},
        [PARTITIONS] = {sizeof(struct shuffle_partition), NONE, PARTITION, 0,
                CONTROL_PARTITIONS_MAX, ANY_ORDER},
};

/* These functions are declared in advance because values, lists and objects can contain each
 * other. */
static bool read_list(struct control_memory *m, const struct list_type *t, struct bytes value,
        void *at, size_t *count);
static void put_list(struct writer *w, const struct list_type *t, const void *at, size_t count);
static void put_object(struct writer *w, const struct field *fields, size_t count, unsigned phases,
        const void *message);

/* --- values --- */

static bool read_digits(struct bytes value, uint64_t *number)
{
    uint8_t text[20];
    struct writer w = writer_of(text, sizeof(text));

    return json_walk_text(value, &w) && bytes_to_u64(writer_bytes(&w), number);
}

static bool read_text(struct control_memory *m, struct bytes value, struct bytes *text)
{
    struct writer w = begin_text(m);
    bool ok = json_walk_text(value, &w);

    *text = end_text(m, &w);
    return ok;
}

/* Reads a string of base64, which must decode to at most `size_max` bytes. */
static bool read_base64(
        struct control_memory *m, struct bytes value, size_t size_max, struct bytes *decoded)
{
    struct bytes text;
    bool ok = read_text(m, value, &text);
    struct writer w = begin_text(m);

    ok = ok && base64_decode(&w, text);
    *decoded = end_text(m, &w);
    return ok && decoded->size <= size_max;
}

/* Only the removal of a stage's archived names has no name. */
static bool read_name(struct control_memory *m, struct bytes value, struct shuffle_name *name)
{
    return codec_read_object(m, value, NAME_FIELDS, COUNT_OF(NAME_FIELDS), NULL, name) &&
           name->position_at <= name->records &&
           (name->name.size > 0 || (name->is_removed && name->node == 0));
}

/* --- packed sinks --- */

/* Reads the rest of an array, which must be exactly `count` strings of digits. */
static bool read_parts(struct json_walk *walk, uint64_t *const *parts, size_t count)
{
    struct bytes item;

    for (size_t i = 0; i < count; i++) {
        if (!json_walk_next(walk, NULL, &item) || !read_digits(item, parts[i])) {
            return false;
        }
    }
    return !json_walk_next(walk, NULL, &item);
}

static bool read_tuple(struct bytes value, uint64_t *const *parts, size_t count)
{
    struct json_walk walk;

    return json_walk_enter(value, '[', &walk) && read_parts(&walk, parts, count);
}

/* Reads a list of at least one sink, in ascending order of node id. */
static bool read_packed(struct control_memory *m, struct bytes value, struct bytes *packed)
{
    struct writer w = begin_text(m);
    struct json_walk walk;
    struct bytes item;
    uint64_t last = 0;

    if (!json_walk_enter(value, '[', &walk)) {
        return false;
    }
    while (json_walk_next(&walk, NULL, &item)) {
        struct shuffle_sink_id sink;
        uint64_t *const parts[] = {&sink.node, &sink.generation, &sink.number};

        if (!read_tuple(item, parts, COUNT_OF(parts)) || sink.node <= last) {
            return false;
        }
        last = sink.node;
        shuffle_wire_put_sink(&w, &sink);
    }
    *packed = end_text(m, &w);
    return !w.failed && packed->size > 0 && packed->size / SHUFFLE_SINK_BYTES <= SHUFFLE_SINKS_MAX;
}

static void put_packed(struct writer *w, struct bytes packed)
{
    const struct shuffle_wire_sinks sinks = {.packed = packed};

    w->failed |= shuffle_wire_sinks_count(&sinks) > SHUFFLE_SINKS_MAX;
    json_write(w, "[");
    for (size_t i = 0; i < shuffle_wire_sinks_count(&sinks); i++) {
        struct shuffle_sink_id sink = shuffle_wire_sink_at(&sinks, i);
        const uint64_t parts[] = {sink.node, sink.generation, sink.number};
        const uint64_t *first = parts;

        json_write(w, i > 0 ? "," : "");
        put_list(w, &LISTS[IDS], &first, COUNT_OF(parts));
    }
    json_write(w, "]");
}

/* --- partitions --- */

/* Each owner must be the index of a sink. */
static bool read_place(
        struct control_memory *m, struct bytes value, struct shuffle_cut_placement *place)
{
    const struct shuffle_wire_sinks *sinks = &place->sinks;

    place->sinks.owners = bytes_of(NULL, 0);
    if (!codec_read_object(m, value, PLACE_FIELDS, COUNT_OF(PLACE_FIELDS), NULL, place)) {
        return false;
    }
    for (size_t i = 0; i < sinks->owners.size; i++) {
        if (sinks->owners.data[i] >= shuffle_wire_sinks_count(sinks)) {
            return false;
        }
    }
    return true;
}

/* An entry is an array, because a state can have a thousand of them. Its `count` may be 0, which
 * stands for the whole stage. */
static bool read_partition(struct bytes value, struct shuffle_partition *entry)
{
    uint64_t index;
    uint64_t count;
    uint64_t *const parts[] = {&index, &count, &entry->holder.node, &entry->holder.generation,
            &entry->holder.number, &entry->epoch};
    struct writer stage = writer_of(entry->stage, SHUFFLE_STAGE_MAX);
    struct json_walk walk;
    struct bytes item;

    *entry = (struct shuffle_partition){.index = 0};
    if (!json_walk_enter(value, '[', &walk) || !json_walk_next(&walk, NULL, &item) ||
            !json_walk_text(item, &stage) || !shuffle_wire_is_stage(writer_bytes(&stage)) ||
            !read_parts(&walk, parts, COUNT_OF(parts))) {
        return false;
    }
    entry->index = (uint32_t)index;
    entry->count = (uint32_t)count;
    return count <= SHUFFLE_PARTITIONS_MAX && (index < count || index == 0) &&
           (entry->holder.node != 0 || entry->holder.number == 0);
}

static void put_partition(struct writer *w, const struct shuffle_partition *entry)
{
    const uint64_t parts[] = {entry->index, entry->count, entry->holder.node,
            entry->holder.generation, entry->holder.number, entry->epoch};

    json_write(w, "[");
    json_write_text(w, bytes_text(entry->stage));
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        json_write(w, ",");
        json_write_digits(w, parts[i]);
    }
    json_write(w, "]");
}

/* --- reason codes --- */

/* Completes the reasons that were just read, which are in the message's own memory. */
static bool read_codes(struct bytes value, struct stage_reason *const *reasons, size_t count)
{
    struct json_walk walk;
    struct bytes item;

    if (!json_walk_enter(value, '[', &walk)) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        uint64_t code;
        uint64_t *const parts[] = {&code, &(*reasons)[i].node};

        if (!json_walk_next(&walk, NULL, &item) || !read_tuple(item, parts, COUNT_OF(parts)) ||
                code > UINT8_MAX) {
            return false;
        }
        (*reasons)[i].code = (uint8_t)code;
    }
    return !json_walk_next(&walk, NULL, &item);
}

static void put_codes(struct writer *w, const struct stage_reason *reasons, size_t count)
{
    json_write(w, "[");
    for (size_t i = 0; i < count; i++) {
        const uint64_t parts[] = {reasons[i].code, reasons[i].node};
        const uint64_t *first = parts;

        json_write(w, i > 0 ? "," : "");
        put_list(w, &LISTS[IDS], &first, COUNT_OF(parts));
    }
    json_write(w, "]");
}

/* An empty text already says that a stage is resting, so most cuts need no codes. */
static bool needs_codes(const struct stage_reason *reasons, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (reasons[i].code != SHUFFLE_REASON_UNKNOWN && reasons[i].code != SHUFFLE_WAIT_RESTING) {
            return true;
        }
    }
    return false;
}

/* --- words --- */

/* Decodes a JSON string. The result is empty if the string is too long to be a known word. */
static struct bytes word_of(struct bytes string, uint8_t text[static WORD_BYTES])
{
    struct writer w = writer_of(text, WORD_BYTES);

    return bytes_of(text, json_walk_text(string, &w) ? w.size : 0);
}

static bool read_word(struct bytes value, enum kind kind, void *at)
{
    uint8_t text[WORD_BYTES];
    struct bytes word = word_of(value, text);

    for (unsigned i = 0; i < COUNT_OF(WORDS[kind]); i++) {
        const char *known = WORDS[kind][i];

        if (known != NULL && bytes_equal_text(word, known)) {
            memcpy(at, &i, sizeof(i));
            return true;
        }
    }
    return false;
}

static void put_word(struct writer *w, enum kind kind, const void *at)
{
    unsigned i;

    memcpy(&i, at, sizeof(i));
    json_write_text(w, bytes_text(WORDS[kind][i]));
}

/* --- values of any kind; `count` is the length of a list --- */

bool codec_read_value(
        struct control_memory *m, enum kind kind, struct bytes value, void *at, size_t *count)
{
    struct control_watermark *watermark = at;
    uint64_t reserved;
    size_t members;

    switch (kind) {
    case NONE:
        return true;
    case PHASE:
    case WHY:
    case STEP:
    case PLACING:
        return read_word(value, kind, at);
    case NUMBER:
        return bytes_to_u64(value, at);
    case DIGITS:
        return read_digits(value, at);
    case ID:
        return read_digits(value, at) && *(uint64_t *)at > 0;
    case RESERVED:
        return read_digits(value, &reserved);
    case UNUSED:
    case EMPTY_TEXT:
        return true;
    case BOOLEAN:
        return json_walk_bool(value, at);
    case WATERMARK:
        watermark->is_set = true;
        return json_walk_i64(value, &watermark->ms);
    case TEXT:
    case TEXT_OR_NULL:
        return read_text(m, value, at);
    case STAGE:
        return read_text(m, value, at) && shuffle_wire_is_stage(*(struct bytes *)at);
    case PLACE:
        return read_place(m, value, at);
    case PACKED_SINKS:
        return read_packed(m, value, at);
    case NAME:
        return read_name(m, value, at);
    case POSITION:
        return read_base64(m, value, SHUFFLE_POSITION_MAX, at);
    case BINARY:
        return read_base64(m, value, SIZE_MAX, at);
    case OWNERS:
        return read_base64(m, value, SHUFFLE_PARTITIONS_MAX, at);
    case PARTITION:
        return read_partition(value, at);
    case CODES:
        return read_codes(value, at, *count);
    case GENERATIONS:
        members = *count;
        return read_list(m, &LISTS[kind], value, at, count) && *count == members;
    default:
        assert(kind >= IDS);
        return read_list(m, &LISTS[kind], value, at, count);
    }
}

static void put_value(struct writer *w, enum kind kind, const void *at, size_t count)
{
    const struct control_watermark *watermark = at;

    switch (kind) {
    case NONE:
        break;
    case PHASE:
    case WHY:
    case STEP:
    case PLACING:
        put_word(w, kind, at);
        break;
    case NUMBER:
        json_write_number(w, *(const uint64_t *)at);
        break;
    case DIGITS:
    case ID:
        json_write_digits(w, *(const uint64_t *)at);
        break;
    case RESERVED:
    case UNUSED:
    case EMPTY_TEXT:
        json_write(w, CONSTANTS[kind]);
        break;
    case BOOLEAN:
        json_write(w, *(const bool *)at ? "true" : "false");
        break;
    case WATERMARK:
        json_write(w, watermark->ms < 0 ? "-" : "");
        json_write_number(
                w, watermark->ms < 0 ? -(uint64_t)watermark->ms : (uint64_t)watermark->ms);
        break;
    case TEXT:
    case TEXT_OR_NULL:
    case STAGE:
        json_write_text(w, *(const struct bytes *)at);
        break;
    case POSITION:
    case BINARY:
    case OWNERS:
        json_write(w, "\"");
        base64_encode(w, *(const struct bytes *)at);
        json_write(w, "\"");
        break;
    case PLACE:
        put_object(w, PLACE_FIELDS, COUNT_OF(PLACE_FIELDS), 0, at);
        break;
    case PACKED_SINKS:
        put_packed(w, *(const struct bytes *)at);
        break;
    case PARTITION:
        put_partition(w, at);
        break;
    case CODES:
        put_codes(w, *(const struct stage_reason *const *)at, count);
        break;
    case NAME:
        put_object(w, NAME_FIELDS, COUNT_OF(NAME_FIELDS), 0, at);
        break;
    default:
        assert(kind >= IDS);
        put_list(w, &LISTS[kind], at, count);
        break;
    }
}

/* --- lists --- */

/* Each element begins either with a number, which must ascend, or with a stage, which must not
 * repeat. */
static bool is_in_order(const struct list_type *t, const uint8_t *list, size_t i)
{
    const void *last = list + i * t->size;

    if (t->order == ASCENDING && i > 0) {
        const void *previous = list + (i - 1) * t->size;

        return *(const uint64_t *)previous < *(const uint64_t *)last;
    }
    for (size_t k = 0; t->order == DISTINCT && k < i; k++) {
        const void *other = list + k * t->size;

        if (bytes_equal(*(const struct bytes *)other, *(const struct bytes *)last)) {
            return false;
        }
    }
    return true;
}

/* `at` holds a pointer to the first element. */
static bool read_list(struct control_memory *m, const struct list_type *t, struct bytes value,
        void *at, size_t *count)
{
    bool is_object = t->key != NONE;
    struct bytes name = {.size = 0};
    struct control_buffer *buffer;
    struct json_walk walk;
    struct bytes item;
    uint8_t *list;
    /* Lists are not nested, so this length is never used. */
    size_t no_list = 0;

    *count = 0;
    if (m->lists_count == CONTROL_LISTS_MAX ||
            !json_walk_enter(value, is_object ? '{' : '[', &walk)) {
        return false;
    }
    buffer = &m->lists[m->lists_count++];
    list = reserve(buffer, t->size);
    while (json_walk_next(&walk, is_object ? &name : NULL, &item)) {
        uint8_t *element;

        list = reserve(buffer, (*count + 1) * t->size);
        element = memset(list + *count * t->size, 0, t->size);
        if (*count == t->max || !codec_read_value(m, t->key, name, element, &no_list) ||
                !codec_read_value(m, t->value, item, element + t->value_at, &no_list) ||
                !is_in_order(t, list, *count)) {
            return false;
        }
        ++*count;
    }
    memcpy(at, &list, sizeof(list));
    return true;
}

static void put_list(struct writer *w, const struct list_type *t, const void *at, size_t count)
{
    const uint8_t *element;

    memcpy(&element, at, sizeof(element));
    w->failed |= count > t->max;
    json_write(w, t->key != NONE ? "{" : "[");
    for (size_t i = 0; i < count; i++, element += t->size) {
        json_write(w, i > 0 ? "," : "");
        put_value(w, t->key, element, 0);
        json_write(w, t->key != NONE ? ":" : "");
        put_value(w, t->value, element + t->value_at, 0);
    }
    json_write(w, t->key != NONE ? "}" : "]");
}

/* --- objects --- */

/* The JSON text that was found for a field. */
struct field_text {
    struct bytes text;
    /* How often the field occurs in the object. */
    unsigned occurrences;
};

/* If one of LaminarDB's optional fields is absent, it is read as null. */
static bool read_field(struct control_memory *m, const struct field *f,
        const struct field_text *value, uint8_t *message)
{
    bool is_optional = f->kind == WATERMARK || f->kind == TEXT_OR_NULL;
    void *count = message + f->count_offset;

    if ((f->phases & OPTIONAL) != 0 && value->occurrences == 0) {
        return true;
    }
    if (is_optional && (value->occurrences == 0 || bytes_equal_text(value->text, "null"))) {
        return value->occurrences < 2;
    }
    if (f->kind == TEXT_OR_NULL) {
        *(bool *)count = true;
    }
    return value->occurrences == 1 &&
           codec_read_value(m, f->kind, value->text, message + f->offset, count);
}

static void put_field(struct writer *w, const struct field *f, const uint8_t *message)
{
    const void *at = message + f->offset;
    const void *count = message + f->count_offset;

    json_write(w, f->name);
    json_write(w, "\":");
    if ((f->kind == TEXT_OR_NULL && !*(const bool *)count) ||
            (f->kind == WATERMARK && !((const struct control_watermark *)at)->is_set)) {
        json_write(w, "null");
    } else {
        put_value(w, f->kind, at, f->kind >= IDS ? *(const size_t *)count : 0);
    }
}

/* Finds the text of each field. Returns false if `object` is not a JSON object. */
static bool find_fields(struct bytes object, const struct field *fields, size_t count,
        struct field_text values[static FIELDS_MAX])
{
    uint8_t text[WORD_BYTES];
    struct json_walk walk;
    struct bytes name;
    struct bytes value;

    assert(count <= FIELDS_MAX);
    memset(values, 0, FIELDS_MAX * sizeof(*values));
    if (!json_walk_enter(object, '{', &walk)) {
        return false;
    }
    while (json_walk_next(&walk, &name, &value)) {
        struct bytes word = word_of(name, text);

        for (size_t i = 0; i < count; i++) {
            if (bytes_equal_text(word, fields[i].name)) {
                values[i].text = value;
                values[i].occurrences++;
            }
        }
    }
    return true;
}

/* Returns whether the field belongs to every phase of its message. */
static bool is_common(const struct field *f)
{
    return (f->phases & ~(unsigned)OPTIONAL) == 0;
}

/* Reads the common fields if `phases` is 0, and otherwise the fields of these phases. */
static bool read_fields(struct control_memory *m, const struct field *fields, size_t count,
        const struct field_text *values, unsigned phases, void *message)
{
    for (size_t i = 0; i < count; i++) {
        bool is_read = phases == 0 ? is_common(&fields[i]) : (fields[i].phases & phases) != 0;

        if (is_read && !read_field(m, &fields[i], &values[i], message)) {
            return false;
        }
    }
    return true;
}

bool codec_read_object(struct control_memory *m, struct bytes object, const struct field *fields,
        size_t count, unsigned (*phases_of)(const void *message), void *message)
{
    struct field_text values[FIELDS_MAX];

    return find_fields(object, fields, count, values) &&
           read_fields(m, fields, count, values, 0, message) &&
           (phases_of == NULL ||
                   read_fields(m, fields, count, values, phases_of(message), message));
}

static bool is_absent(const struct field *f, const uint8_t *message)
{
    const void *at = message + f->offset;

    if ((f->phases & OPTIONAL) == 0) {
        return false;
    }
    if (f->kind == CODES) {
        return !needs_codes(*(const struct stage_reason *const *)at,
                *(const size_t *)(message + f->count_offset));
    }
    if (f->kind == BOOLEAN) {
        return !*(const bool *)at;
    }
    if (f->kind == POSITION || f->kind == BINARY || f->kind == OWNERS || f->kind == STAGE) {
        return ((const struct bytes *)at)->size == 0;
    }
    return (f->kind >= IDS ? *(const size_t *)(message + f->count_offset)
                           : *(const uint64_t *)at) == 0;
}

static void put_object(struct writer *w, const struct field *fields, size_t count, unsigned phases,
        const void *message)
{
    for (size_t i = 0; i < count; i++) {
        if ((is_common(&fields[i]) || (fields[i].phases & phases) != 0) &&
                !is_absent(&fields[i], message)) {
            json_write(w, i == 0 ? "{\"" : ",\"");
            put_field(w, &fields[i], message);
        }
    }
    json_write(w, "}");
}

static bool are_values_equal(enum kind kind, const void *a, const void *b)
{
    if (kind == BOOLEAN) {
        return *(const bool *)a == *(const bool *)b;
    }
    if (kind == STAGE) {
        return bytes_equal(*(const struct bytes *)a, *(const struct bytes *)b);
    }
    if (kind == NONE) {
        return true;
    }
    assert(kind == DIGITS || kind == ID || kind == NUMBER);
    return *(const uint64_t *)a == *(const uint64_t *)b;
}

static bool are_lists_equal(const struct field *f, const uint8_t *a, const uint8_t *b)
{
    const struct list_type *t = &LISTS[f->kind];
    size_t count = *(const size_t *)(a + f->count_offset);
    const uint8_t *x;
    const uint8_t *y;

    if (count != *(const size_t *)(b + f->count_offset)) {
        return false;
    }
    memcpy(&x, a + f->offset, sizeof(x));
    memcpy(&y, b + f->offset, sizeof(y));
    for (size_t i = 0; i < count; i++, x += t->size, y += t->size) {
        if (!are_values_equal(t->key, x, y) ||
                !are_values_equal(t->value, x + t->value_at, y + t->value_at)) {
            return false;
        }
    }
    return true;
}

/* --- messages --- */

bool codec_are_equal(const struct field *fields, size_t count, const void *a, const void *b)
{
    for (const struct field *f = fields; f < fields + count; f++) {
        bool is_equal = f->kind >= IDS ? are_lists_equal(f, a, b)
                                       : are_values_equal(f->kind, (const uint8_t *)a + f->offset,
                                                 (const uint8_t *)b + f->offset);

        if (!is_equal) {
            return false;
        }
    }
    return true;
}

bool codec_read_message(struct control_memory *m, struct bytes json, const struct field *fields,
        size_t count, unsigned (*phases_of)(const void *message), void *message, size_t size)
{
    struct bytes object;

    memset(message, 0, size);
    if (codec_begin(m, json, &object) &&
            codec_read_object(m, object, fields, count, phases_of, message)) {
        return true;
    }
    memset(message, 0, size);
    return false;
}

int codec_write_message(const struct field *fields, size_t count, unsigned phases,
        const void *message, char *text, size_t capacity)
{
    struct writer w = writer_of(text, capacity);

    put_object(&w, fields, count, phases, message);
    return json_write_end(&w);
}

int codec_write_value(enum kind kind, const void *at, size_t count, char *text, size_t capacity)
{
    struct writer w = writer_of(text, capacity);

    put_value(&w, kind, at, count);
    return json_write_end(&w);
}
