/* The bodies of HTTP responses, as they are read from a node's answers. */
#include "node/http/answer.h"

#include <zlib.h>

#include "base/macros.h"
#include "tests/sim/stories.h"

enum {
    BODY_BYTES = 512 * 1024,
    PIECE_BYTES = 5, /* Shorter than "data: ", so that a read ends inside the separator. */
};

static char body[BODY_BYTES];

static void send_request(struct world *w, struct admin_answer *answer, struct request request)
{
    struct node *n = world_node(w, 1);

    assert_true(admin_answer_request(answer, n, n->now_ms, &request));
}

/* Reads the available part of the body into `body` in pieces, and returns its size. */
static size_t read_available(struct admin_answer *answer, size_t piece_bytes)
{
    size_t size = 0;
    size_t piece;

    do {
        assert_true(size + piece_bytes < BODY_BYTES);
        piece = admin_answer_read(answer, body + size, piece_bytes);
        size += piece;
    } while (piece > 0);
    body[size] = '\0';
    return size;
}

/* The simulator does not know these clients, so the tests never run it while one is connected. */
static void disconnect(struct admin_answer *answer)
{
    admin_answer_close(answer, answer->node->now_ms);
    assert_int_equal(answer->client, ADMIN_NO_CLIENT);
}

TEST(short_answer_is_not_compressed_and_ends_with_a_line_feed)
{
    struct world *w = story_begin(1, NULL);
    struct admin_answer answer = {.client = ADMIN_NO_CLIENT};

    assert_false(admin_answer_next(&answer));
    send_request(w, &answer, (struct request){.command = REQUEST_KV_GET, .key = bytes_text("a")});
    assert_true(admin_answer_next(&answer));
    assert_int_equal(answer.exit_code, 1);
    admin_answer_compress(&answer);
    assert_false(admin_answer_is_complete(&answer));
    (void)read_available(&answer, PIECE_BYTES);
    assert_string_equal(body, "{\"error\":\"there is no KV entry \\\"a\\\"\"}\n");
    assert_true(admin_answer_is_complete(&answer));
    disconnect(&answer);
    story_end(w);
}

TEST(stream_has_one_event_for_each_result_and_stays_open)
{
    struct world *w = story_begin(1, NULL);
    struct admin_answer answer = {.client = ADMIN_NO_CLIENT, .is_stream = true};

    world_set(w, 1, "w/a", "1");
    world_set(w, 1, "w/b", "2");
    world_run(w, INTERVAL_MS);
    send_request(
            w, &answer, (struct request){.command = REQUEST_KV_WATCH, .prefix = bytes_text("w/")});
    (void)read_available(&answer, PIECE_BYTES);
    assert_int_equal(times(body, "data: {"), 2);
    assert_int_equal(times(body, "}\n\n"), 2);
    assert_contains(body, "\"w/b\"");
    assert_false(admin_answer_is_complete(&answer));
    disconnect(&answer);
    story_end(w);
}

/* Sets 100 entries with 300,000 random digits in all, which fill the compressor many times. */
static void set_random_entries(struct world *w)
{
    uint32_t state = 1;
    char value[3000 + 1] = "";
    char key[16];

    for (int i = 0; i < 100; i++) {
        for (size_t k = 0; k < sizeof(value) - 1; k++) {
            state = state * 1103515245 + 12345;
            value[k] = "0123456789abcdef"[state >> 28];
        }
        (void)snprintf(key, sizeof(key), "w/%d", i);
        world_set(w, 1, key, value);
    }
    world_run(w, INTERVAL_MS);
}

TEST(long_answer_is_compressed_without_loss_however_it_is_read)
{
    static const size_t sizes[] = {1, 7, 4096, 50000};
    static char text[BODY_BYTES];
    const struct request list = {.command = REQUEST_KV_LS, .prefix = bytes_text("w/")};
    struct world *w = story_begin(1, NULL);

    set_random_entries(w);
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        struct admin_answer answer = {.client = ADMIN_NO_CLIENT};
        z_stream stream = {
                .next_in = (Bytef *)body, .next_out = (Bytef *)text, .avail_out = BODY_BYTES};

        send_request(w, &answer, list);
        assert_true(admin_answer_next(&answer));
        admin_answer_compress(&answer);
        stream.avail_in = (uInt)read_available(&answer, sizes[i]);
        assert_true(admin_answer_is_complete(&answer));
        disconnect(&answer);
        assert_int_equal(inflateInit2(&stream, 16 + MAX_WBITS), Z_OK);
        assert_int_equal(inflate(&stream, Z_FINISH), Z_STREAM_END);
        assert_int_equal(stream.avail_in, 0);
        assert_true(stream.total_out > 300000);
        assert_int_equal(inflateEnd(&stream), Z_OK);

        answer = (struct admin_answer){.client = ADMIN_NO_CLIENT};
        send_request(w, &answer, list);
        assert_int_equal(read_available(&answer, PIECE_BYTES), stream.total_out);
        assert_memory_equal(body, text, stream.total_out);
        disconnect(&answer);
    }
    story_end(w);
}
