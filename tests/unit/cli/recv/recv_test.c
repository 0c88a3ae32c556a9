#define _XOPEN_SOURCE 700 /* posix_openpt and its like */

#include "tests/unit/connectors/peer.h"

#include "base/macros.h"
#include "cli/recv/recv_posix.h"
#include "clients/c/marks.h"
#include "connectors/common/cmd.h"

#include <sys/stat.h>
#include <termios.h>

enum {
    FRAME_BYTES = 64 << 10,
    WINDOW_BYTES = 1 << 20, /* granted ahead of the written bytes */
};

static const struct recv_options USUAL = {
        .stage = "words",
        .sources = 1,
        .mode = OUTPUT_LINES,
        .deadline_ms = UINT64_MAX,
};

/* A `weft recv`, and what the test has sent and read. */
struct sink {
    struct peer p;
    uint64_t sent_bytes; /* with put_data; length words included */
    char *text; /* output read by the test */
    size_t size;
    size_t capacity; /* the output is not read while `size` is as large */
};

static int program(struct client *client, const void *options)
{
    return recv_run(client_release(client), options);
}

/* Starts the program and reads its first two frames. */
static void begin(struct sink *s, peer_program *run, const void *options)
{
    struct shuffle_wire_attach attach;

    *s = (struct sink){.sent_bytes = 0};
    peer_start(&s->p, run, options);
    peer_expect(&s->p, SHUFFLE_TAG_ATTACH, &attach);
    peer_expect(&s->p, SHUFFLE_TAG_GRANT, &s->p.grant);
    assert_true(s->p.grant.taken == 0);
    assert_true(s->p.grant.limit >= SHUFFLE_RECORD_COMMON_MAX);
}

static void start(struct sink *s, const struct recv_options *options)
{
    begin(s, program, options);
    peer_send_state(&s->p, SHUFFLE_STATE_ATTACHED, "");
}

/* Queues one DATA frame of `count` records of `size` bytes, each filled with
 * its number's letter. */
static void put_data(struct sink *s, size_t count, size_t size)
{
    size_t capacity = SHUFFLE_DATA_HEAD_BYTES + count * (size + 4);
    uint8_t *payload = malloc(capacity);
    uint8_t *body = malloc(size + 1);
    struct writer w = writer_of(payload, capacity);

    assert_non_null(payload);
    assert_non_null(body);
    shuffle_wire_encode_data_head(&w, 0, s->p.sent);
    for (size_t i = 0; i < count; i++) {
        memset(body, 'a' + (int)((s->p.sent + i) % 26), size);
        shuffle_record_put_whole(&w, bytes_of(body, size));
    }
    client_queue_payload(&s->p.node, SHUFFLE_TAG_DATA, &w);
    s->p.sent += count;
    s->sent_bytes += count * (size + 4);
    free(body);
    free(payload);
}

/* Queues frames of 630 records of 100 bytes until so many bytes are sent. */
static void put_data_up_to(struct sink *s, size_t bytes)
{
    while (s->sent_bytes < bytes) {
        put_data(s, 630, 100);
    }
}

/* Moves bytes once in every direction; false if none moved for `timeout_ms`. */
static bool pump(struct sink *s, int timeout_ms)
{
    struct client *node = &s->p.node;
    struct pollfd fds[] = {
            {node->fd, client_queued_bytes(node) > 0 ? POLLIN | POLLOUT : POLLIN, 0},
            {s->size < s->capacity ? s->p.out : -1, POLLIN, 0},
    };
    struct frame frame;

    if (poll(fds, 2, timeout_ms) == 0) {
        return false;
    }
    if ((fds[0].revents & POLLOUT) != 0) {
        client_flush(node);
        assert_false(node->is_send_closed);
    }
    if ((fds[0].revents & POLLIN) != 0) {
        assert_int_equal(client_receive(node, NULL), 0);
    }
    if (fds[1].revents != 0) {
        ssize_t got = read(s->p.out, s->text + s->size, s->capacity - s->size);

        assert_true(got > 0);
        s->size += (size_t)got;
    }
    while (client_next_frame(node, &frame, NULL) == 1) {
        assert_int_equal(frame.tag, SHUFFLE_TAG_GRANT);
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_GRANT, frame.payload, &s->p.grant));
        assert_true(s->p.grant.taken <= s->p.sent);
    }
    return true;
}

/* Lets the test read the output: `count` lines of `size` bytes. */
static void open_output(struct sink *s, size_t count, size_t size)
{
    s->capacity = count * (size + 1);
    s->text = malloc(s->capacity);
    assert_non_null(s->text);
}

/* Reads the rest of the output without handling frames. */
static void read_output(struct sink *s, int fd)
{
    s->size += peer_read(fd, s->text + s->size, s->capacity - s->size);
}

static void pump_output(struct sink *s)
{
    while (s->size < s->capacity) {
        assert_true(pump(s, PEER_TIMEOUT_MS));
    }
}

/* The output has all records, as lines of one letter each. */
static void check_output(struct sink *s, size_t size)
{
    assert_int_equal(s->size, s->p.sent * (size + 1));
    for (size_t i = 0; i < s->p.sent; i++) {
        const char *line = s->text + i * (size + 1);

        assert_int_equal(line[0], 'a' + (int)(i % 26));
        assert_int_equal(line[size - 1], line[0]);
        assert_int_equal(line[size], '\n');
    }
    free(s->text);
}

/* DONE must acknowledge all records. */
static void expect_done(struct sink *s)
{
    struct shuffle_wire_done done;

    peer_expect_after_grants(&s->p, SHUFFLE_TAG_DONE, &done);
    assert_true(done.taken == s->p.sent);
    assert_true(s->p.grant.taken == s->p.sent);
}

static void finish(struct sink *s)
{
    peer_send_drain(&s->p);
    expect_done(s);
}

static void expect_success(struct sink *s)
{
    finish(s);
    assert_int_equal(peer_end(&s->p), CMD_EXIT_DONE);
}

TEST(a_sink_attaches_with_its_stage_and_format)
{
    struct recv_options options = USUAL;
    struct shuffle_wire_attach attach;
    struct peer p;

    options.sources = 0;
    peer_start(&p, program, &options);
    peer_expect(&p, SHUFFLE_TAG_ATTACH, &attach);
    assert_int_equal(attach.role, SHUFFLE_ROLE_SINK);
    assert_int_equal(attach.format, SHUFFLE_FORMAT_WHOLE);
    assert_int_equal(attach.want, 0);
    assert_true(bytes_equal_text(attach.stage, "words"));
    peer_send_state(&p, SHUFFLE_STATE_REFUSED, "the stage words has a sink on this node already");
    peer_expect_end(
            &p, CMD_EXIT_FAILURE, "weft: the stage words has a sink on this node already\n");
}

TEST(each_record_is_a_line)
{
    struct sink s;

    start(&s, &USUAL);
    peer_send_records(&s.p, "the", "", "loom");
    expect_success(&s);
    assert_string_equal(s.p.output, "the\n\nloom\n");
    assert_string_equal(s.p.errors, "");
}

TEST(null_ends_records_with_nul)
{
    struct recv_options options = USUAL;
    struct sink s;

    options.mode = OUTPUT_NULS;
    start(&s, &options);
    peer_send_records(&s.p, "a\nb", "c");
    expect_success(&s);
    assert_int_equal(s.p.output_bytes, 6);
    assert_memory_equal(s.p.output, "a\nb\0c\0", 6);
}

TEST(raw_records_keep_their_peer_and_vnode)
{
    static const uint8_t expected[] = {
            42, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 3, 0, 0, 0, 'a', 'b', 'c'};
    struct recv_options options = USUAL;
    uint8_t payload[64];
    struct writer w = writer_of(payload, sizeof(payload));
    struct sink s;

    options.stage = "laminar";
    options.mode = OUTPUT_RAW;
    start(&s, &options);
    shuffle_wire_encode_data_head(&w, 0, 0);
    shuffle_record_put_laminar_head(&w, 42, 9, 3);
    writer_put(&w, bytes_text("abc"));
    peer_send_payload(&s.p, SHUFFLE_TAG_DATA, &w);
    s.p.sent = 1;
    expect_success(&s);
    assert_true(s.p.grant.limit == 16 + 3 + WINDOW_BYTES);
    assert_int_equal(s.p.output_bytes, sizeof(expected));
    assert_memory_equal(s.p.output, expected, sizeof(expected));
}

/* Sends all frames within the credit, while the output is read. */
TEST(records_are_written_complete_and_in_order)
{
    static const struct {
        size_t size; /* of a record */
        size_t a_frame; /* records */
        size_t frames;
    } flows[] = {
            {1, 1, 100}, {1, 10000, 20}, {100, 600, 40}, {4095, 15, 40}, {4096, 15, 40},
            {SHUFFLE_RECORD_COMMON_MAX - 4, 1, 9}, /* larger than a batch */
            {3 << 20, 1, 9}, /* larger than the credit */
    };

    for (size_t i = 0; i < COUNT_OF(flows); i++) {
        size_t size = flows[i].size;
        size_t a_frame = flows[i].a_frame;
        size_t count = a_frame * flows[i].frames;
        struct sink s;

        print_message("  %zu records of %zu\n", count, size);
        start(&s, &USUAL);
        open_output(&s, count, size);
        while (s.p.sent < count || s.size < s.capacity) {
            if (s.p.sent < count && client_queued_bytes(&s.p.node) == 0 &&
                    (s.p.grant.taken == s.p.sent ||
                            s.sent_bytes + a_frame * (size + 4) <= s.p.grant.limit)) {
                put_data(&s, a_frame, size);
            }
            assert_true(pump(&s, PEER_TIMEOUT_MS));
        }
        check_output(&s, size);
        expect_success(&s);
        assert_true(s.p.grant.limit == s.sent_bytes + WINDOW_BYTES);
    }
}

/* Queues as much as credit allows, and waits until the pipe is full. */
static void fill_pipe(struct sink *s)
{
    while (s->sent_bytes + FRAME_BYTES <= s->p.grant.limit) {
        put_data(s, 630, 100);
    }
    while (pump(s, 300)) {
    }
    assert_true(s->p.grant.taken < s->p.sent);
}

/* Without a reader, the sink acknowledges only what the pipe accepted, and credit runs
 * out. When the test reads, all records arrive. */
TEST(a_slow_reader_stops_grants)
{
    struct sink s;

    start(&s, &USUAL);
    fill_pipe(&s);
    assert_true(s.p.grant.taken * 101 <= 64 << 10);
    assert_true(s.p.grant.limit == s.p.grant.taken * 104 + WINDOW_BYTES);

    open_output(&s, s.p.sent, 100);
    pump_output(&s);
    check_output(&s, 100);
    expect_success(&s);
}

TEST(closed_output_ends_the_command_with_success)
{
    struct sink s;

    start(&s, &USUAL);
    peer_close_out(&s.p);
    put_data(&s, 100, 100);
    client_flush(&s.p.node);
    peer_expect_end(&s.p, CMD_EXIT_DONE, "");
}

TEST(closed_output_is_detected_without_a_write)
{
    struct sink s;

    start(&s, &USUAL);
    peer_close_out(&s.p);
    assert_int_equal(peer_end(&s.p), CMD_EXIT_DONE);
}

TEST(a_full_pipe_that_closes_ends_the_command)
{
    struct sink s;

    start(&s, &USUAL);
    fill_pipe(&s);
    peer_close_out(&s.p);
    peer_expect_end(&s.p, CMD_EXIT_DONE, "");
}

TEST(a_reader_of_single_bytes_gets_all_records)
{
    struct sink s;
    size_t size;

    start(&s, &USUAL);
    put_data(&s, 630, 100);
    put_data(&s, 630, 100);
    open_output(&s, s.p.sent, 100); /* twice what a pipe holds */
    size = s.capacity;
    while (s.size < size) {
        s.capacity = s.size + 1;
        assert_true(pump(&s, PEER_TIMEOUT_MS));
    }
    check_output(&s, 100);
    expect_success(&s);
}

/* The program's standard output, instead of the peer's pipe. */
struct elsewhere {
    struct recv_options recv;
    const char *path;
    int flags;
};

/* Fails if the program has changed the flags of a file that it shares with its shell.
 */
static int program_elsewhere(struct client *client, const void *options)
{
    const struct elsewhere *to = options;
    int fd = open(to->path, to->flags | O_NOCTTY);
    struct termios terminal;
    int flags;
    int code;

    if (fd < 0 || dup2(fd, STDOUT_FILENO) < 0) {
        return 99;
    }
    if (tcgetattr(fd, &terminal) == 0) {
        cfmakeraw(&terminal);
        (void)tcsetattr(fd, TCSANOW, &terminal);
    }
    flags = fcntl(fd, F_GETFL);
    code = recv_run(client_release(client), &to->recv);
    return fcntl(fd, F_GETFL) == flags ? code : 98;
}

/* Sends 2,520 lines and reads them from `fd`, or from the file if `fd` is -1. */
static void expect_lines_elsewhere(const struct elsewhere *to, int fd)
{
    struct sink s;

    begin(&s, program_elsewhere, to);
    put_data_up_to(&s, (size_t)2520 * 104);
    open_output(&s, 2520, 100);
    if (fd >= 0) {
        (void)close(s.p.out);
        s.p.out = fd;
        pump_output(&s);
    }
    finish(&s);
    if (fd < 0) {
        int file = open(to->path, O_RDONLY);

        read_output(&s, file);
        (void)close(file);
    }
    check_output(&s, 100);
    peer_expect_end(&s.p, CMD_EXIT_DONE, "");
}

TEST(output_goes_to_a_file_a_fifo_or_a_terminal)
{
    char directory[] = "/tmp/weft-recv-XXXXXX";
    char path[64];
    struct elsewhere to = {USUAL, path, O_WRONLY | O_APPEND};
    int terminal = posix_openpt(O_RDWR | O_NOCTTY);

    assert_non_null(mkdtemp(directory));
    (void)snprintf(path, sizeof(path), "%s/out", directory);
    assert_int_equal(close(creat(path, 0600)), 0);
    expect_lines_elsewhere(&to, -1);
    assert_int_equal(unlink(path), 0);

    assert_int_equal(mkfifo(path, 0600), 0);
    expect_lines_elsewhere(&to, open(path, O_RDONLY | O_NONBLOCK));
    assert_int_equal(unlink(path), 0);
    assert_int_equal(rmdir(directory), 0);

    assert_true(terminal >= 0);
    assert_int_equal(grantpt(terminal), 0);
    assert_int_equal(unlockpt(terminal), 0);
    to.path = ptsname(terminal);
    to.flags = O_RDWR;
    expect_lines_elsewhere(&to, terminal);
}

/* `weft recv words >&0` in the middle of a pipeline. */
static int program_to_its_input(struct client *client, const void *options)
{
    (void)dup2(STDIN_FILENO, STDOUT_FILENO);
    return program(client, options);
}

TEST(output_that_is_open_for_reading_is_an_error)
{
    struct peer p;

    peer_start(&p, program_to_its_input, &USUAL);
    peer_expect_end(
            &p, CMD_EXIT_FAILURE, "weft: cannot write to standard output: Bad file descriptor\n");
}

TEST(a_lost_source_is_reported_after_all_output)
{
    struct sink s;

    start(&s, &USUAL);
    peer_send_fail(
            &s.p, SHUFFLE_FAIL_SOURCE_LOST, 0, "source 3 of node 7 was lost after 1,041 records");
    peer_send_records(&s.p, "a", "b");
    finish(&s);
    peer_expect_end(
            &s.p, CMD_EXIT_FAILURE, "weft: source 3 of node 7 was lost after 1,041 records\n");
    assert_string_equal(s.p.output, "a\nb\n");
}

/* A signal may end the command before the end of its output. */
TEST(with_follow_a_lost_source_is_reported_at_once)
{
    static const char sentence[] = "weft: source 3 of node 7 was lost\n";
    struct recv_options options = USUAL;
    char text[sizeof(sentence)] = "";
    struct sink s;

    options.sources = 0;
    start(&s, &options);
    peer_send_fail(&s.p, SHUFFLE_FAIL_SOURCE_LOST, 0, "source 3 of node 7 was lost");
    (void)peer_read(s.p.err, text, strlen(sentence));
    assert_string_equal(text, sentence);
    peer_send_fail(&s.p, SHUFFLE_FAIL_DRAINING, 0, "the node leaves");
    peer_expect_end(&s.p, CMD_EXIT_FAILURE, "weft: the node leaves\n");
}

static void expect_mark(struct sink *s, uint64_t checkpoint)
{
    struct shuffle_wire_mark mark;

    peer_expect_after_grants(&s->p, SHUFFLE_TAG_MARK, &mark);
    assert_int_equal(mark.cut_id, checkpoint);
    assert_int_equal(mark.flags, 0);
}

TEST(a_mark_is_echoed_after_the_grant_for_its_records)
{
    struct sink s;

    start(&s, &USUAL);
    peer_send_mark(&s.p, 0, 41, 4); /* before the first source */
    expect_mark(&s, 41);
    peer_send_records(&s.p, "a", "b");
    peer_send_mark(&s.p, 2, 42, 5);
    expect_mark(&s, 42);
    assert_int_equal(s.p.grant.taken, 2);
    peer_send_outcome(&s.p, 42, 5, SHUFFLE_OUTCOME_COMMITTED, "");
    peer_send_records(&s.p, "a", "b");
    peer_send_mark(&s.p, 4, 43, 6);
    peer_send_drain(&s.p);
    expect_mark(&s, 43);
    assert_int_equal(s.p.grant.taken, 4);
    expect_done(&s);
    peer_expect_end(&s.p, CMD_EXIT_DONE, "");
    assert_string_equal(s.p.output, "a\nb\na\nb\n");
}

/* Without a reader the mark is not echoed, while later records may arrive. */
TEST(a_mark_is_not_echoed_before_its_records_are_written)
{
    uint64_t before;
    struct sink s;

    start(&s, &USUAL);
    put_data_up_to(&s, 128 << 10);
    before = s.p.sent;
    peer_send_mark(&s.p, before, 42, 5);
    put_data(&s, 630, 100);
    while (pump(&s, 300)) { /* asserts that only GRANTs arrive */
    }
    assert_true(s.p.grant.taken < before);

    open_output(&s, s.p.sent, 100);
    read_output(&s, s.p.out);
    expect_mark(&s, 42);
    assert_true(s.p.grant.taken >= before);
    check_output(&s, 100);
    expect_success(&s);
}

TEST(marks_are_shown_with_their_outcome)
{
    struct recv_options options = USUAL;
    struct sink s;

    options.shows_marks = true;
    start(&s, &options);
    put_data(&s, 1204, 4);
    peer_send_mark(&s.p, 1204, 42, 5);
    expect_mark(&s, 42);
    peer_send_outcome(&s.p, 42, 5, SHUFFLE_OUTCOME_UNKNOWN, "node 1 was lost");
    peer_send_outcome(&s.p, 42, 5, SHUFFLE_OUTCOME_COMMITTED, "");
    peer_send_records(&s.p, "a");
    peer_send_mark(&s.p, 1205, 43, UINT64_MAX);
    expect_mark(&s, 43);
    peer_send_outcome(&s.p, 43, UINT64_MAX, SHUFFLE_OUTCOME_ABORTED, "no word from node 3\x1b[2J");
    peer_send_outcome(&s.p, 44, 7, SHUFFLE_OUTCOME_ABORTED, "");
    expect_success(&s);
    assert_string_equal(s.p.errors,
            "weft: epoch 5 unknown, 1,204 records before it: node 1 was lost\n"
            "weft: epoch 5 committed, 1,204 records before it\n"
            "weft: epoch 18446744073709551615 aborted, 1,205 records before "
            "it: no word from node 3\\x1b[2J\n"
            "weft: epoch 7 aborted\n");
}

/* The node aborts one checkpoint after the other while the output is not read: only its
 * latest marks are echoed. */
TEST(above_the_limit_the_oldest_marks_are_not_echoed)
{
    struct sink s;

    start(&s, &USUAL);
    put_data_up_to(&s, 128 << 10);
    for (uint64_t i = 1; i <= MARKS_MAX + 4; i++) {
        peer_send_mark(&s.p, s.p.sent, i, i);
    }
    (void)poll(NULL, 0, 200); /* so that all marks arrive before any is due */
    open_output(&s, s.p.sent, 100);
    read_output(&s, s.p.out);
    for (uint64_t i = 5; i <= MARKS_MAX + 4; i++) {
        expect_mark(&s, i);
    }
    check_output(&s, 100);
    expect_success(&s);
}

TEST(the_end_of_the_node_is_reported_after_its_records)
{
    struct sink s;

    start(&s, &USUAL);
    peer_send_records(&s.p, "a");
    (void)shutdown(s.p.node.fd, SHUT_RDWR);
    peer_expect_error(&s.p, CMD_EXIT_FAILURE, "the node closed the connection before");
    assert_string_equal(s.p.output, "a\n");
}

/* Records that arrived before the node's end are written, even to a slow reader. */
TEST(a_slow_reader_gets_all_records_after_the_node_ends)
{
    struct sink s;

    start(&s, &USUAL);
    put_data_up_to(&s, 640 << 10);
    while (client_queued_bytes(&s.p.node) > 0 && pump(&s, 300)) {
    }
    open_output(&s, s.p.sent, 100);
    while (client_queued_bytes(&s.p.node) > 0) {
        assert_true(pump(&s, PEER_TIMEOUT_MS));
    }
    (void)shutdown(s.p.node.fd, SHUT_WR);
    (void)poll(NULL, 0, 100); /* so that it sees the end while it waits */
    read_output(&s, s.p.out);
    check_output(&s, 100);
    peer_expect_error(&s.p, CMD_EXIT_FAILURE, "the node closed the connection before");
}

TEST(a_failure_other_than_a_lost_source_is_final)
{
    struct sink s;

    start(&s, &USUAL);
    peer_send_records(&s.p, "a");
    peer_send_fail(&s.p, SHUFFLE_FAIL_DRAINING, 1, "the node is shutting down");
    peer_expect_end(&s.p, CMD_EXIT_FAILURE, "weft: the node is shutting down\n");
    assert_string_equal(s.p.output, "a\n");
}

TEST(the_wait_for_a_source_ends_at_the_deadline)
{
    struct recv_options options = USUAL;
    struct sink s;

    /* Long enough to attach on a busy machine: before that the reason is another. */
    options.deadline_ms = client_now_ms() + 1000;
    start(&s, &options);
    peer_expect_error(&s.p, CMD_EXIT_TIMED_OUT, "timed out before any source of words started");
}

/* The socket of a stopped node accepts the request, and no answer arrives. */
TEST(a_node_that_does_not_attach_the_sink_is_reported)
{
    struct recv_options options = USUAL;
    struct peer p;

    options.deadline_ms = client_now_ms() + 100;
    peer_start(&p, program, &options);
    peer_expect_error(&p, CMD_EXIT_TIMED_OUT, "did not attach the sink of words");
    assert_null(strstr(p.errors, "no source"));
}

TEST(the_deadline_applies_to_the_first_source_only)
{
    struct recv_options options = USUAL;
    struct sink s;

    options.deadline_ms = client_now_ms() + 1000;
    start(&s, &options);
    peer_send_records(&s.p, "a");
    (void)poll(NULL, 0, 1200);
    expect_success(&s);
}

/* All its records may belong to other nodes. */
TEST(a_source_without_records_ends_the_wait)
{
    struct recv_options options = USUAL;
    struct sink s;

    options.deadline_ms = client_now_ms() + 200;
    start(&s, &options);
    peer_send_state(&s.p, SHUFFLE_STATE_ATTACHED, "the first source has come");
    (void)poll(NULL, 0, 400);
    expect_success(&s);
}

TEST(truncated_records_are_an_error)
{
    uint8_t payload[64];
    struct writer w = writer_of(payload, sizeof(payload));
    struct sink s;

    start(&s, &USUAL);
    shuffle_wire_encode_data_head(&w, 0, 0);
    writer_u32le(&w, 10);
    writer_put(&w, bytes_text("short"));
    peer_send_payload(&s.p, SHUFFLE_TAG_DATA, &w);
    peer_expect_error(&s.p, CMD_EXIT_FAILURE, "truncated record");
}
