#include "shuffle/wire/legacy_texts.h"

/* Advances `text` beyond the first occurrence of `words`. Returns false if there is none. */
static bool skip_past(struct bytes *text, const char *words)
{
    struct bytes wanted = bytes_text(words);

    for (; text->size >= wanted.size; *text = bytes_skip(*text, 1)) {
        if (bytes_starts_with(*text, wanted)) {
            *text = bytes_skip(*text, wanted.size);
            return true;
        }
    }
    return false;
}

static bool contains(struct bytes text, const char *words)
{
    return skip_past(&text, words);
}

/* The word "partition" alone would also match the name of a stage. */
enum shuffle_reason_code shuffle_legacy_refusal(struct bytes text)
{
    if (contains(text, SHUFFLE_LEGACY_FORGET_STAGE)) {
        return contains(text, "would exceed its limit") ? SHUFFLE_REFUSED_PARTITIONS_FULL
                                                        : SHUFFLE_REFUSED_PARTITION_COUNT;
    }
    return contains(text, SHUFFLE_LEGACY_WITHOUT_PARTITION) ? SHUFFLE_REFUSED_UNPARTITIONED_SINK
                                                            : SHUFFLE_REASON_UNKNOWN;
}

bool shuffle_legacy_is_invalid_name(struct bytes text)
{
    return contains(text, "the name of a source") || contains(text, "a source is named as");
}

static enum shuffle_reason_code code_of_wait(struct bytes text)
{
    if (text.size == 0) {
        return SHUFFLE_WAIT_RESTING;
    }
    if (contains(text, SHUFFLE_LEGACY_NO_SINK)) {
        return contains(text, SHUFFLE_LEGACY_CANNOT_STORE) ? SHUFFLE_WAIT_SINK_CANNOT_STORE
                                                           : SHUFFLE_WAIT_NO_SINK;
    }
    return bytes_starts_with(text, bytes_text("waiting ")) ? SHUFFLE_WAIT_OTHER
                                                           : SHUFFLE_REASON_UNKNOWN;
}

static uint64_t first_named_node(struct bytes text)
{
    while (skip_past(&text, " node")) {
        size_t end = 1;
        uint64_t id;

        while (end < text.size && text.data[end] >= '0' && text.data[end] <= '9') {
            end++;
        }
        if (end > 1 && text.data[0] == ' ' && bytes_to_u64(bytes_of(text.data + 1, end - 1), &id)) {
            return id;
        }
    }
    return 0;
}

struct shuffle_wire_reason shuffle_legacy_wait(struct bytes text)
{
    return (struct shuffle_wire_reason){(uint8_t)code_of_wait(text), first_named_node(text)};
}

bool shuffle_legacy_is_disk_full(struct bytes error)
{
    return contains(error, SHUFFLE_LEGACY_DISK_FULL) || contains(error, "No space left");
}

bool shuffle_legacy_is_at_limit(struct bytes status)
{
    return contains(status, SHUFFLE_LEGACY_AT_LIMIT);
}

bool shuffle_legacy_strip_columns(struct bytes *text)
{
    return bytes_starts_with(*text, bytes_text(SHUFFLE_LEGACY_COLUMNS)) &&
           skip_past(text, SHUFFLE_LEGACY_COLUMNS);
}
