#include "node/http/gzip.h"

#include <assert.h>
#include <ctype.h>
#include <stdlib.h>

#include "base/xmalloc.h"

enum {
    LEVEL = 3, /* This is twice as fast as zlib's default, for 10% more output. */
    WINDOW_BITS = 13,
    GZIP_HEADER = 16, /* Adding this to WINDOW_BITS selects the gzip format. */
    MEMORY_LEVEL = 6,
};

/* Removes and returns the text before the first `end`, or the whole text if there is no `end`. */
static struct bytes take_until(struct bytes *text, uint8_t end)
{
    struct bytes all = *text;
    struct bytes part = bytes_cut(text, end);

    if (part.data != NULL) {
        return part;
    }
    *text = bytes_skip(all, all.size);
    return all;
}

static bool is_named_gzip(struct bytes coding)
{
    static const char name[] = "gzip";
    size_t size = 0;

    for (size_t i = 0; i < coding.size; i++) {
        int letter = tolower(coding.data[i]);

        if (letter == ' ' || letter == '\t') {
            continue;
        }
        if (letter != name[size]) {
            return false;
        }
        size++;
    }
    return size == sizeof(name) - 1;
}

/* Returns true if the weight is zero, as in ";q=0.000", which rejects the coding. */
static bool is_rejected(struct bytes weight)
{
    for (size_t i = 0; i < weight.size; i++) {
        if (weight.data[i] >= '1' && weight.data[i] <= '9') {
            return false;
        }
    }
    return weight.size > 0;
}

bool admin_gzip_is_accepted(const char *accept)
{
    struct bytes codings = bytes_text(accept == NULL ? "" : accept);

    while (codings.size > 0) {
        struct bytes weight = take_until(&codings, ',');

        if (is_named_gzip(take_until(&weight, ';'))) {
            return !is_rejected(weight);
        }
    }
    return false;
}

struct admin_gzip *admin_gzip_open(void)
{
    struct admin_gzip *gzip = xcalloc(1, sizeof(*gzip));
    int code;
    code = deflateInit2(&gzip->stream, LEVEL, Z_DEFLATED, WINDOW_BITS + GZIP_HEADER, MEMORY_LEVEL,
            Z_DEFAULT_STRATEGY);
    assert(code == Z_OK);
    return gzip;
}

size_t admin_gzip_read(struct admin_gzip *gzip, bool is_last, char *out, size_t size)
{
    z_stream *stream = &gzip->stream;
    int code;

    if (gzip->is_ended) {
        return 0;
    }
    stream->next_in = (Bytef *)(uintptr_t)gzip->left.data;
    stream->avail_in = (uInt)gzip->left.size;
    stream->next_out = (Bytef *)out;
    stream->avail_out = (uInt)size;
    code = deflate(stream, is_last ? Z_FINISH : Z_NO_FLUSH);
    assert(code != Z_STREAM_ERROR);
    gzip->is_ended = code == Z_STREAM_END;
    gzip->left = bytes_of(stream->next_in, stream->avail_in);
    return size - stream->avail_out;
}

void admin_gzip_close(struct admin_gzip *gzip)
{
    if (gzip != NULL) {
        (void)deflateEnd(&gzip->stream);
        free(gzip);
    }
}
