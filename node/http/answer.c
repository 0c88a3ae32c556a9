#include "node/http/answer.h"

#include <assert.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include <zlib.h>

#include "base/frames/frame.h"
#include "base/xmalloc.h"
#include "shuffle/wire/wire.h"

enum {
    RESULT_BYTES = FRAME_HEADER_BYTES + SHUFFLE_RESULT_HEAD_BYTES,
    GZIP_LEVEL = 3, /* This is twice as fast as zlib's default, for 10% more output. */
    WINDOW_BITS = 13,
    GZIP_HEADER = 16, /* Adding this to WINDOW_BITS selects the gzip format. */
    MEMORY_LEVEL = 6,
    ACCEPT_BYTES = 256, /* The rest of a longer Accept-Encoding header is ignored. */
};

struct admin_gzip {
    z_stream stream;
    bool is_ended; /* All input has been compressed, and all output has been read. */
    char text[16 * 1024]; /* The piece of the body that is being compressed. */
};

bool admin_answer_request(struct admin_answer *answer, struct node *node, uint64_t now_ms,
        const struct request *request)
{
    uint8_t head[FRAME_HEADER_BYTES + 4] = {0};
    char *json = request_format(request);
    int client = json == NULL ? ERR_FULL : node_client_accepted(node, now_ms);

    if (client >= 0) {
        answer->node = node;
        answer->client = (uint32_t)client;
        frame_put_header(head, SHUFFLE_TAG_CALL, 4 + strlen(json));
        node_client_received(node, now_ms, answer->client, bytes_of(head, sizeof(head)));
        node_client_received(node, now_ms, answer->client, bytes_text(json));
    }
    free(json);
    return client >= 0;
}

/* Moves up to `size` bytes of the node's output to `out`. */
static size_t take_output(struct admin_answer *answer, void *out, size_t size)
{
    if (answer->client == ADMIN_NO_CLIENT) {
        return 0;
    }
    return node_client_take_output(answer->node, answer->client, out, size);
}

/* The node queues each frame as a whole, so a header is either complete or absent. */
bool admin_answer_next(struct admin_answer *answer)
{
    uint8_t head[RESULT_BYTES];
    struct shuffle_wire_result result;

    if (answer->is_last) {
        return false;
    }
    if (take_output(answer, head, sizeof(head)) < sizeof(head) ||
            !shuffle_wire_decode(SHUFFLE_TAG_RESULT,
                    bytes_skip(bytes_of(head, sizeof(head)), FRAME_HEADER_BYTES), &result)) {
        return false;
    }
    answer->is_last = result.last;
    answer->exit_code = result.exit;
    answer->left_bytes = frame_length(head) - 1 - SHUFFLE_RESULT_HEAD_BYTES;
    answer->separator = answer->is_stream ? "data: " : NULL;
    return true;
}

static size_t take_separator(struct admin_answer *answer, char *out, size_t size)
{
    size_t left = strlen(answer->separator);
    size_t taken = left < size ? left : size;

    memcpy(out, answer->separator, taken);
    answer->separator = taken == left ? NULL : answer->separator + taken;
    return taken;
}

static size_t take_text(struct admin_answer *answer, char *out, size_t size)
{
    size_t taken = take_output(answer, out, size < answer->left_bytes ? size : answer->left_bytes);

    answer->left_bytes -= taken;
    if (answer->left_bytes == 0) {
        answer->separator = answer->is_stream ? "\n\n" : answer->is_last ? "\n" : NULL;
    }
    return taken;
}

static size_t read_body(struct admin_answer *answer, char *out, size_t size)
{
    if (answer->separator == NULL && answer->left_bytes == 0) {
        (void)admin_answer_next(answer);
    }
    if (answer->separator != NULL) {
        return take_separator(answer, out, size);
    }
    return answer->left_bytes > 0 ? take_text(answer, out, size) : 0;
}

static bool is_body_read(const struct admin_answer *answer)
{
    return answer->is_last && answer->left_bytes == 0 && answer->separator == NULL;
}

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

void admin_answer_compress(struct admin_answer *answer)
{
    int code;

    if (answer->is_last && answer->left_bytes < ADMIN_COMPRESS_MIN_BYTES) {
        return;
    }
    answer->gzip = xcalloc(1, sizeof(*answer->gzip));
    code = deflateInit2(&answer->gzip->stream, GZIP_LEVEL, Z_DEFLATED, WINDOW_BITS + GZIP_HEADER,
            MEMORY_LEVEL, Z_DEFAULT_STRATEGY);
    assert(code == Z_OK);
}

static size_t read_compressed(struct admin_answer *answer, char *out, size_t size)
{
    struct admin_gzip *gzip = answer->gzip;
    z_stream *stream = &gzip->stream;

    stream->next_out = (Bytef *)out;
    stream->avail_out = (uInt)size;
    while (stream->avail_out == size && !gzip->is_ended) {
        int code;

        if (stream->avail_in == 0) {
            stream->next_in = (Bytef *)gzip->text;
            stream->avail_in = (uInt)read_body(answer, gzip->text, sizeof(gzip->text));
        }
        if (stream->avail_in == 0 && !is_body_read(answer)) {
            break;
        }
        code = deflate(stream, is_body_read(answer) ? Z_FINISH : Z_NO_FLUSH);
        assert(code != Z_STREAM_ERROR);
        gzip->is_ended = code == Z_STREAM_END;
    }
    return size - stream->avail_out;
}

size_t admin_answer_read(struct admin_answer *answer, char *out, size_t size)
{
    return answer->gzip == NULL ? read_body(answer, out, size) : read_compressed(answer, out, size);
}

bool admin_answer_is_complete(const struct admin_answer *answer)
{
    return answer->gzip == NULL ? is_body_read(answer) : answer->gzip->is_ended;
}

void admin_answer_close(struct admin_answer *answer, uint64_t now_ms)
{
    uint32_t client = answer->client;

    answer->client = ADMIN_NO_CLIENT;
    if (answer->gzip != NULL) {
        (void)deflateEnd(&answer->gzip->stream);
        free(answer->gzip);
        answer->gzip = NULL;
    }
    if (client != ADMIN_NO_CLIENT) {
        node_client_gone(answer->node, now_ms, client);
    }
}
