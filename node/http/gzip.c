#include "node/http/gzip.h"

#include <assert.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

enum {
    LEVEL = 3, /* This is twice as fast as zlib's default, for 10% more output. */
    WINDOW_BITS = 13,
    GZIP_HEADER = 16, /* Adding this to WINDOW_BITS selects the gzip format. */
    MEMORY_LEVEL = 6,
    ACCEPT_BYTES = 256, /* The rest of a longer Accept-Encoding header is ignored. */
};

/* A weight of zero, as in "gzip;q=0.000", rejects the coding. */
bool admin_gzip_is_accepted(const char *accept)
{
    char codings[ACCEPT_BYTES] = ","; /* The header in lower case, without spaces. */
    const char *weight;
    size_t size = 1;

    for (; accept != NULL && *accept != '\0' && size < sizeof(codings) - 2; accept++) {
        if (!isblank((unsigned char)*accept)) {
            codings[size++] = (char)tolower((unsigned char)*accept);
        }
    }
    codings[size] = accept != NULL && *accept == '\0' ? ',' : '\0';
    weight = strstr(codings, ",gzip;q=");
    if (weight == NULL) {
        return strstr(codings, ",gzip,") != NULL;
    }
    weight += strlen(",gzip;q=");
    return isdigit((unsigned char)weight[strspn(weight, "0.")]) != 0;
}

struct admin_gzip *admin_gzip_open(void)
{
    struct admin_gzip *gzip = xcalloc(1, sizeof(*gzip));
    int code = deflateInit2(&gzip->stream, LEVEL, Z_DEFLATED, WINDOW_BITS + GZIP_HEADER,
            MEMORY_LEVEL, Z_DEFAULT_STRATEGY);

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
