#include "cli/formats/quotes.h"

#include "cli/formats/block.h"

/* A quick test that most lines fail even if all their fields are quoted: the first `size` bytes
 * of the line contain a backslash, or a delimiter after an odd number of quotes. */
static bool is_suspicious(struct bytes line, size_t size, uint8_t delimiter)
{
    uint32_t carry = 0;

    for (size_t at = 0; at < size; at += BLOCK_BYTES) {
        size_t count = size - at < BLOCK_BYTES ? size - at : BLOCK_BYTES;
        block b = {0};
        uint32_t odd;

        if (line.size - at >= BLOCK_BYTES) {
            b = block_load(line.data + at);
        } else {
            memcpy(&b, line.data + at, count);
        }
        /* Bit n becomes the parity of the quotes up to byte n. */
        odd = block_bits((block)(b == '"')) ^ carry;
        odd ^= odd << 1;
        odd ^= odd << 2;
        odd ^= odd << 4;
        odd ^= odd << 8;
        if ((((odd & block_bits((block)(b == delimiter))) | block_bits((block)(b == '\\'))) &
                    ((1U << count) - 1)) != 0) {
            return true;
        }
        carry = odd >> (BLOCK_BYTES - 1) & 1;
    }
    return false;
}

static const uint8_t *skip_spaces(const uint8_t *at, const uint8_t *end, uint8_t delimiter)
{
    while (at < end && *at == ' ' && delimiter != ' ') {
        at++;
    }
    return at;
}

/* True if the text after an opening quote contains the delimiter and is then closed properly.
 * A quote inside the field is doubled or follows a backslash. */
static bool encloses_delimiter(const uint8_t *at, const uint8_t *end, uint8_t delimiter)
{
    const uint8_t *start = at;

    while ((at = block_search(at, end, '"')) < end) {
        const uint8_t *after = skip_spaces(at + 1, end, delimiter);

        if (after == end || *after == delimiter) {
            return block_search(start, at, delimiter) < at;
        }
        if (at[1] != '"' && at[-1] != '\\') {
            return false;
        }
        at += at[-1] == '\\' ? 1 : 2;
    }
    return false;
}

bool quotes_hide_delimiter(struct bytes line, size_t prefix_size, uint8_t delimiter)
{
    const uint8_t *end = line.data + line.size;
    const uint8_t *at = line.data;

    /* The first hidden delimiter may be the one that ends the prefix. */
    if (prefix_size < line.size) {
        prefix_size++;
    }
    if (!is_suspicious(line, prefix_size, delimiter) || delimiter == '"') {
        return false;
    }
    while (at < line.data + prefix_size) {
        at = skip_spaces(at, end, delimiter);
        if (at < end && *at == '"' && encloses_delimiter(at + 1, end, delimiter)) {
            return true;
        }
        at = block_search(at, end, delimiter);
        at += at < end;
    }
    return false;
}
