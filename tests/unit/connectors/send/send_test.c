#include "tests/unit/connectors/peer.h"

#include <sys/signalfd.h>
#include <sys/stat.h>

#include "base/macros.h"
#include "connectors/common/cmd.h"
#include "connectors/input/resume.h"
#include "connectors/send/send_posix.h"

enum {
    /* The longest line that a node accepts if its GRANT states no limit. */
    LONGEST_LINE = SHUFFLE_RECORD_COMMON_MAX - SHUFFLE_WHOLE_HEAD_BYTES,
    LONG_LINE = 5 << 20,
};

#define NEW_PATH "/tmp/weft-send-XXXXXX"

static char *const ONLY_STDIN[] = {"-"};

static const struct send_options USUAL = {
        .files = {.stage = "words", .paths = ONLY_STDIN, .paths_count = 1},
        .sinks = 2,
        .deadline_ms = UINT64_MAX,
        .stop_fd = -1,
};

static int program(struct client *client, const void *options)
{
    return send_run(client_release(client), options);
}

static void start(struct peer *p, const struct send_options *options)
{
    struct shuffle_wire_attach frame;

    peer_start(p, program, options);
    peer_expect(p, SHUFFLE_TAG_ATTACH, &frame);
}

static void attach(struct peer *p)
{
    peer_send_state(p, SHUFFLE_STATE_ATTACHED, "");
}

static void start_attached(struct peer *p, const struct send_options *options)
{
    start(p, options);
    attach(p);
}

struct received {
    uint64_t records;
    uint64_t bytes; /* of their bodies */
    char text[1024]; /* each as "body/key;", as far as there is room */
};

static void take(struct received *r, const struct shuffle_record *record)
{
    size_t size = strlen(r->text);

    (void)snprintf(r->text + size, sizeof(r->text) - size, "%.*s/%.*s;", (int)record->body.size,
            (const char *)record->body.data, (int)record->key.size, (const char *)record->key.data);
    r->records++;
    r->bytes += record->body.size;
}

/* Receives all records up to MARK DRAIN. */
static struct received collect(struct peer *p, uint8_t format)
{
    struct received r = {0};
    struct shuffle_wire_mark mark;
    struct frame frame;

    while (peer_frame(p, &frame) && frame.tag == SHUFFLE_TAG_DATA) {
        struct shuffle_wire_data data;
        struct shuffle_records left;
        struct shuffle_record record;

        assert_true(shuffle_wire_decode(SHUFFLE_TAG_DATA, frame.payload, &data));
        assert_int_equal(data.stream, 0);
        assert_true(data.first == r.records);
        left = shuffle_records_of(data.records, format, SHUFFLE_RECORD_MAX);
        while (shuffle_records_next(&left, &record)) {
            take(&r, &record);
        }
        assert_false(left.failed);
        assert_true(r.records == data.first + 1 ||
                    frame.payload.size + FRAME_HEADER_BYTES <= SHUFFLE_DATA_FRAME_MAX);
    }
    assert_int_equal(frame.tag, SHUFFLE_TAG_MARK);
    assert_true(shuffle_wire_decode(SHUFFLE_TAG_MARK, frame.payload, &mark));
    assert_true(mark.records_before == r.records);
    assert_int_equal(mark.flags, SHUFFLE_FLAG_DRAIN);
    return r;
}

static void expect_records(struct peer *p, uint64_t records)
{
    assert_true(collect(p, SHUFFLE_FORMAT_WHOLE).records == records);
}

/* Acknowledges all records. */
static void expect_success(struct peer *p, uint64_t records)
{
    peer_send_done(p, records);
    assert_int_equal(peer_end(p), CMD_EXIT_DONE);
}

TEST(a_source_attaches_with_its_stage_and_format)
{
    struct send_options options = USUAL;
    struct shuffle_wire_attach frame;
    struct peer p;

    options.files.rows.keys = (struct record_key_options){.kind = RECORD_KEY_FIELD, .field = 2};
    peer_start(&p, program, &options);
    peer_expect(&p, SHUFFLE_TAG_ATTACH, &frame);
    assert_int_equal(frame.role, SHUFFLE_ROLE_SOURCE);
    assert_int_equal(frame.format, SHUFFLE_FORMAT_KEYED);
    assert_int_equal(frame.want, 2);
    assert_true(bytes_equal_text(frame.stage, "words"));
    peer_send_state(&p, SHUFFLE_STATE_REFUSED, "the node is shutting down");
    peer_expect_end(&p, CMD_EXIT_FAILURE, "weft: the node is shutting down\n");
}

TEST(records_of_a_name_are_preceded_by_a_position_that_covers_them)
{
    struct send_options options = USUAL;
    struct shuffle_wire_position position;
    struct shuffle_wire_grant grant;
    struct shuffle_wire_data data;
    struct peer p;

    options.files.name = "import";
    start(&p, &options);
    peer_send(&p, SHUFFLE_TAG_POSITION, &(struct shuffle_wire_position){0});
    peer_send(&p, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){0});
    attach(&p);
    peer_write(&p, "a\nb\nc\n", 6);
    peer_expect(&p, SHUFFLE_TAG_POSITION, &position);
    assert_int_equal(position.records, 0);
    assert_int_equal(position.position.size, RESUME_POSITION_BYTES + RESUME_COVER_BYTES);
    peer_expect(&p, SHUFFLE_TAG_DATA, &data);
    peer_expect(&p, SHUFFLE_TAG_GRANT, &grant);
    assert_int_not_equal(grant.beginning, 0);
    peer_expect(&p, SHUFFLE_TAG_POSITION, &position);
    assert_int_equal(position.records, 1);
    peer_expect(&p, SHUFFLE_TAG_POSITION, &position);
    assert_int_equal(position.records, 1);
    assert_int_equal(position.position.size, RESUME_POSITION_BYTES + RESUME_COVER_BYTES);
    peer_expect(&p, SHUFFLE_TAG_DATA, &data);
    peer_expect(&p, SHUFFLE_TAG_GRANT, &grant);
    assert_int_not_equal(grant.beginning, 0);
    peer_expect(&p, SHUFFLE_TAG_POSITION, &position);
    assert_int_equal(position.records, 3);
    peer_close_in(&p);
    expect_success(&p, 3);
}

struct text_case {
    const char *name;
    const char *input;
    uint64_t key_field;
    char delimiter;
    const char *records;
};

static const struct text_case text_cases[] = {
        {"lines", "a\nbc\n", 0, '\t', "a/a;bc/bc;"},
        {"no last line feed", "a\nbc", 0, '\t', "a/a;bc/bc;"},
        {"empty lines count", "\n\na\n\n", 0, '\t', "/;/;a/a;/;"},
        {"nothing", "", 0, '\t', ""},
        {"a carriage return is no part of the key", "a\r\n", 0, '\t', "a\r/a;"},
        {"nor of the last field", "a\tb\r\n", 2, '\t', "a\tb\r/b;"},
        {"first field", "a\tb\n", 1, '\t', "a\tb/a;"},
        {"last field", "a\tb\n", 2, '\t', "a\tb/b;"},
        {"empty field", "a\t\tb\n", 2, '\t', "a\t\tb/;"},
        {"comma", "k,v\nl,\n", 1, ',', "k,v/k;l,/l;"},
};

/* The portions of the input do not change the records. */
TEST(lines_become_records_in_portions_of_any_size)
{
    for (size_t i = 0; i < COUNT_OF(text_cases); i++) {
        const struct text_case *row = &text_cases[i];
        struct send_options options = USUAL;
        size_t size = strlen(row->input);

        options.files.rows.keys = (struct record_key_options){
                .kind = row->key_field == 0 ? RECORD_KEY_LINE : RECORD_KEY_FIELD,
                .field = row->key_field,
                .format.delimiter = (uint8_t)row->delimiter};
        print_message("  %s\n", row->name);
        for (size_t portion = 1; portion <= size + 1; portion += 3) {
            struct received received;
            struct peer p;

            start_attached(&p, &options);
            for (size_t at = 0; at < size; at += portion) {
                size_t left = size - at;

                peer_write(&p, row->input + at, left < portion ? left : portion);
                if (portion < size) {
                    (void)poll(NULL, 0, 2); /* so that it is read by itself */
                }
            }
            peer_close_in(&p);
            received =
                    collect(&p, row->key_field == 0 ? SHUFFLE_FORMAT_WHOLE : SHUFFLE_FORMAT_KEYED);
            assert_string_equal(received.text, row->records);
            expect_success(&p, received.records);
            assert_string_equal(p.errors, "");
        }
    }
}

/* Sends `input` with these keys; returns the exit code. */
static int send_text(struct peer *p, const struct record_key_options *keys, const char *input)
{
    struct send_options options = USUAL;
    struct frame frame;

    options.files.rows.keys = *keys;
    start(p, &options);
    peer_send_state(p, SHUFFLE_STATE_ATTACHED, "0 5 ");
    peer_input(p, input);
    while (peer_frame(p, &frame) && frame.tag == SHUFFLE_TAG_DATA) {
    }
    if (frame.tag == SHUFFLE_TAG_FAIL) {
        peer_send_fail(p, SHUFFLE_FAIL_SOURCE_LOST, 0, "the source gave up");
    } else {
        struct shuffle_wire_mark mark;

        assert_int_equal(frame.tag, SHUFFLE_TAG_MARK);
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_MARK, frame.payload, &mark));
        peer_send_done(p, mark.records_before);
    }
    return peer_end(p);
}

TEST(lines_without_a_key_are_counted_and_invalid_ones_rejected)
{
    static const struct record_key_options FIELD = {
            .kind = RECORD_KEY_FIELD, .field = 2, .format.delimiter = ','};
    static const struct record_key_options LINE = {.kind = RECORD_KEY_LINE};
    static const struct record_key_options FIRST = {
            .kind = RECORD_KEY_FIELD, .field = 1, .format.delimiter = ','};
    static const struct record_key_options NAME = {
            .kind = RECORD_KEY_CSV, .name = "city", .format.delimiter = ','};
    static const struct record_key_options JSON = {.kind = RECORD_KEY_JSON, .name = "k"};
    static const struct {
        const struct record_key_options *keys;
        const char *input;
        int exit;
        const char *messages;
    } rows[] = {
            {&FIELD, "a,b\na,\n", CMD_EXIT_DONE, ""},
            {&FIELD, "a,b\na\n\n", CMD_EXIT_DONE, "2 of 3 lines have no field 2"},
            {&FIELD, "a;b\na;c\n", CMD_EXIT_FAILURE, "no line contains the key field 2"},
            {&FIELD, "", CMD_EXIT_DONE, ""},
            {&FIELD, "a\xFC,Z\xC3\xBCrich\n", CMD_EXIT_DONE, ""},
            {&FIELD, "a,b\nc,Z\xFCrich\nd,\xFC\n", CMD_EXIT_DONE,
                    "line 2 of standard input is not UTF-8"},
            {&LINE, "a\nZ\xFCrich\n\xFC\n", CMD_EXIT_DONE, "line 2 of standard input is not UTF-8"},
            {&FIRST, "a,b\na\n\n", CMD_EXIT_DONE, "2 of 3 lines have no field 1"},
            {&FIRST, "a;b\n", CMD_EXIT_FAILURE, "no line contains the key field 1"},
            {&NAME, "id,city\n1,a\n", CMD_EXIT_DONE, ""},
            {&NAME, "id,city\n1,a\n2\n", CMD_EXIT_DONE, "1 of 2 lines have no field \"city\""},
            {&NAME, "id,city\n", CMD_EXIT_DONE, ""},
            {&NAME, "id,city\n1\n", CMD_EXIT_FAILURE, "no line contains the key field \"city\""},
            {&NAME, "id,town\n1,a\n", CMD_EXIT_FAILURE,
                    "standard input has no column \"city\"; its columns are "
                    "\"id\", \"town\""},
            {&NAME, "id,city\n1,a\n2,\"b\n", CMD_EXIT_FAILURE,
                    "the quote in line 3 of standard input is never closed"},
            {&JSON, "{\"k\":1}\n\n{\"k\":null}", CMD_EXIT_DONE, "2 of 3 lines have no field \"k\""},
            {&JSON, "{\"k\":1}\n{\"k\":1\n", CMD_EXIT_FAILURE,
                    "line 2 of standard input has invalid JSON at column 7"},
            {&JSON, "{\"k\":1}\n\n{\"k\":[]}\n", CMD_EXIT_FAILURE,
                    "line 3 of standard input has an array or an object"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct peer p;

        assert_int_equal(send_text(&p, rows[i].keys, rows[i].input), rows[i].exit);
        assert_contains(p.errors, rows[i].messages);
        assert_int_equal(p.errors[0] == '\0', rows[i].messages[0] == '\0');
    }
}

/* The peer names vnode 0 and 5 for two sinks. */
TEST(a_header_goes_to_every_sink_once)
{
    struct send_options options = USUAL;
    struct shuffle_records left;
    struct shuffle_record record;
    struct shuffle_wire_data data;
    struct shuffle_wire_mark mark;
    struct peer p;

    options.files.rows.keys = (struct record_key_options){
            .kind = RECORD_KEY_CSV, .name = "city", .format.delimiter = ','};
    start(&p, &options);
    peer_send_state(&p, SHUFFLE_STATE_ATTACHED, "0 5 ");
    peer_input(&p, "\xEF\xBB\xBFid,city\r\n1,\"a\nb\"\r\n");
    peer_expect(&p, SHUFFLE_TAG_DATA, &data);
    left = shuffle_records_of(data.records, SHUFFLE_FORMAT_HASHED, SHUFFLE_RECORD_MAX);
    for (char vnode = 0; vnode <= 5; vnode += 5) {
        const char hash[8] = {vnode};

        assert_true(shuffle_records_next(&left, &record));
        assert_memory_equal(record.key.data, hash, sizeof(hash));
        assert_true(bytes_equal_text(record.body, "\xEF\xBB\xBFid,city\r"));
    }
    assert_true(shuffle_records_next(&left, &record));
    assert_true(bytes_equal_text(record.body, "1,\"a\nb\"\r"));
    assert_false(shuffle_records_next(&left, &record));
    assert_false(left.failed);
    peer_expect(&p, SHUFFLE_TAG_MARK, &mark);
    expect_success(&p, 3);
    assert_string_equal(p.errors, "");
}

/* A file with `lines` lines of `bytes` each; the caller removes it. */
static void make_file(char *path, size_t lines, size_t bytes)
{
    char *line = malloc(bytes + 1);
    int fd = mkstemp(path);
    FILE *file;

    assert_true(fd >= 0);
    assert_non_null(line);
    file = fdopen(fd, "w");
    assert_non_null(file);
    memset(line, 'x', bytes);
    line[bytes] = '\n';
    for (size_t i = 0; i < lines; i++) {
        assert_int_equal(fwrite(line, 1, bytes + 1, file), bytes + 1);
    }
    assert_int_equal(fclose(file), 0);
    free(line);
}

/* Starts a source of the same file, once or twice. */
static void start_files(struct peer *p, peer_program *run, char *path, size_t times)
{
    char *files[] = {path, path};
    struct send_options options = USUAL;
    struct shuffle_wire_attach frame;

    options.files.paths = files;
    options.files.paths_count = times;
    peer_start(p, run, &options);
    peer_expect(p, SHUFFLE_TAG_ATTACH, &frame);
}

TEST(a_large_file_arrives_whole)
{
    char path[] = NEW_PATH;
    struct received received;
    struct peer p;

    make_file(path, 50000, 100);
    start_files(&p, program, path, 2);
    attach(&p);
    received = collect(&p, SHUFFLE_FORMAT_WHOLE);
    assert_true(received.records == 100000 && received.bytes == 10000000);
    expect_success(&p, 100000);
    (void)unlink(path);
}

/* The node grants records of `record_max` bytes, or of the usual size if it is 0. */
static void expect_long_lines(size_t bytes, uint32_t record_max)
{
    char path[] = NEW_PATH;
    struct received received;
    struct peer p;

    make_file(path, 3, bytes);
    start_files(&p, program, path, 1);
    if (record_max > 0) {
        p.node.frame_max = SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_RECORD_MAX + 1;
        peer_send(&p, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.record_max = record_max});
    }
    attach(&p);
    received = collect(&p, SHUFFLE_FORMAT_WHOLE);
    assert_true(received.records == 3 && received.bytes == 3 * bytes);
    expect_success(&p, 3);
    (void)unlink(path);
}

TEST(a_line_of_the_largest_size_is_one_record)
{
    expect_long_lines(LONGEST_LINE, 0);
}

TEST(a_node_says_how_long_a_line_may_be)
{
    expect_long_lines(LONG_LINE, LONG_LINE + SHUFFLE_WHOLE_HEAD_BYTES);
}

TEST(a_too_long_line_is_reported_with_its_number)
{
    char path[] = "/tmp/weft-send-\xFF-XXXXXX"; /* a name may be no UTF-8 */
    struct shuffle_wire_fail failed;
    struct peer p;

    make_file(path, 2, LONGEST_LINE + 1);
    start_files(&p, program, path, 1);
    attach(&p);
    peer_expect(&p, SHUFFLE_TAG_FAIL, &failed);
    assert_int_equal(failed.code, SHUFFLE_FAIL_SOURCE_LOST);
    peer_send_fail(&p, SHUFFLE_FAIL_SOURCE_LOST, 0, "the source gave up");
    peer_expect_error(&p, CMD_EXIT_FAILURE, "line 1 of");
    assert_contains(p.errors, path);
    assert_int_equal(LONGEST_LINE, 262140);
    assert_contains(p.errors, "the limit of 262,140 bytes");
    (void)unlink(path);
}

TEST(no_input_is_read_before_the_source_is_attached)
{
    struct peer p;

    start(&p, &USUAL);
    peer_input(&p, "a\n");
    peer_send_state(
            &p, SHUFFLE_STATE_WAITING, "waiting for a sink of stage words: no node has one");
    peer_expect_silence(p.node.fd, 50);
    attach(&p);
    expect_records(&p, 1);
    expect_success(&p, 1);
}

/* The source has a deadline, and does not get its sinks. */
static void expect_timeout(const char *reason, const char *message)
{
    struct send_options options = USUAL;
    struct peer p;

    options.deadline_ms = client_now_ms() + 100;
    start(&p, &options);
    peer_send_state(&p, SHUFFLE_STATE_WAITING, reason);
    peer_expect_error(&p, CMD_EXIT_TIMED_OUT, message);
}

TEST(the_wait_for_sinks_ends_at_the_deadline)
{
    expect_timeout("1 of 2 sinks are here", "1 of 2 sinks are here");
}

/* The reason comes from another node. */
TEST(the_reason_for_a_wait_is_printed_with_escapes)
{
    expect_timeout("node 2 cannot be reached: \033[2J", "cannot be reached: \\x1b[2J\n");
}

/* The node does not read: the source reads a bounded part of its input. */
TEST(a_slow_node_stops_reading_of_input)
{
    char portion[4096];
    size_t written = 0;
    struct peer p;

    memset(portion, 'x', sizeof(portion));
    portion[sizeof(portion) - 1] = '\n';
    start_attached(&p, &USUAL);
    assert_int_equal(fcntl(p.in, F_SETFL, O_NONBLOCK), 0);
    while (poll(&(struct pollfd){p.in, POLLOUT, 0}, 1, 300) != 0) {
        peer_write(&p, portion, sizeof(portion));
        written += sizeof(portion);
        assert_true(written < 4 << 20);
    }
    peer_close_in(&p);
    expect_records(&p, written / sizeof(portion));
    expect_success(&p, written / sizeof(portion));
}

TEST(a_failure_from_the_node_ends_the_source)
{
    struct peer p;

    start_attached(&p, &USUAL);
    peer_write(&p, "a\nb\n", 4);
    peer_send_fail(&p, SHUFFLE_FAIL_SINK_LEFT, 1,
            "the sink of words on node 2 exited: 1 of 2 records not confirmed");
    peer_expect_end(&p, CMD_EXIT_FAILURE,
            "weft: the sink of words on node 2 exited: 1 of 2 records not "
            "confirmed\n");
}

TEST(the_end_of_the_node_is_an_error)
{
    struct peer p;

    start_attached(&p, &USUAL);
    peer_write(&p, "a\n", 2);
    (void)shutdown(p.node.fd, SHUT_RDWR);
    peer_expect_error(&p, CMD_EXIT_FAILURE, "the node closed the connection");
}

TEST(unacknowledged_records_are_an_error)
{
    struct peer p;

    start_attached(&p, &USUAL);
    peer_input(&p, "a\nb\n");
    expect_records(&p, 2);
    peer_send_done(&p, 1);
    peer_expect_error(&p, CMD_EXIT_FAILURE, "only 1 of 2");
}

/* Sends `input` and prints a report on standard output. */
static void start_report(struct peer *p, const char *input)
{
    struct send_options options = USUAL;

    options.is_json = true;
    start_attached(p, &options);
    peer_input(p, input);
}

static void send_sinks(struct peer *p, const char *json)
{
    peer_send(p, SHUFFLE_TAG_RESULT, &(struct shuffle_wire_result){.json = bytes_text(json)});
}

TEST(a_report_counts_records_and_names_the_sinks)
{
    struct peer p;

    start_report(&p, "ab\ncde\n");
    expect_records(&p, 2);
    send_sinks(&p, "[{\"node\":\"2\"}]");
    expect_success(&p, 2);
    assert_contains(p.output, "{\"records\":2,\"bytes\":5,\"seconds\":0,");
    assert_contains(p.output, "\"confirmed\":2,"
                              "\"committed_records\":null,"
                              "\"committed_epoch\":null,"
                              "\"sinks\":[{\"node\":\"2\"}]}");
}

TEST(an_unreadable_report_of_sinks_is_an_error)
{
    static const char *const reports[] = {"rubbish", "[{\"node\":", "[7]"};

    for (size_t i = 0; i < COUNT_OF(reports); i++) {
        struct peer p;

        start_report(&p, "");
        send_sinks(&p, reports[i]);
        peer_send_done(&p, 0);
        peer_expect_end(
                &p, CMD_EXIT_FAILURE, "weft: cannot parse the node's report of the sinks\n");
        assert_contains(p.output, "\"sinks\":[]}");
    }
}

/* An aborted, unknown or older checkpoint does not change the report. */
TEST(a_report_has_the_committed_records_and_epoch)
{
    struct send_options options = USUAL;
    struct peer p;

    options.is_json = true;
    start_attached(&p, &options);
    peer_send_mark(&p, 0, 41, 6);
    peer_send_mark(&p, 1, 42, UINT64_MAX);
    peer_send_mark(&p, 2, 43, 8);
    peer_send_mark(&p, 2, 44, 9);
    peer_send_outcome(&p, 44, 9, SHUFFLE_OUTCOME_UNKNOWN, "");
    peer_send_outcome(&p, 43, 8, SHUFFLE_OUTCOME_ABORTED, "no");
    peer_send_outcome(&p, 42, UINT64_MAX, SHUFFLE_OUTCOME_COMMITTED, "");
    peer_send_outcome(&p, 41, 6, SHUFFLE_OUTCOME_COMMITTED, "");
    peer_send_outcome(&p, 99, 99, SHUFFLE_OUTCOME_COMMITTED, "");
    peer_input(&p, "ab\ncde\n");
    expect_records(&p, 2);
    expect_success(&p, 2);
    assert_contains(p.output, "\"committed_records\":1,"
                              "\"committed_epoch\":"
                              "\"18446744073709551615\",\"sinks\":[]}");
}

/* The stop descriptor of the child, which closes all others. */
static int stoppable(struct client *client, const void *options)
{
    struct send_options copy = *(const struct send_options *)options;

    copy.stop_fd = STDIN_FILENO; /* the test writes the signal there */
    return send_run(client_release(client), &copy);
}

static void interrupt(struct peer *p)
{
    const struct signalfd_siginfo signal = {.ssi_signo = SIGINT};

    peer_write(p, &signal, sizeof(signal));
}

/* A source of a new file of 100 bytes a line, interrupted after its first records. */
static void interrupt_file(struct peer *p, char *path, size_t lines)
{
    struct shuffle_wire_data data;

    make_file(path, lines, 100);
    start_files(p, stoppable, path, 1);
    attach(p);
    peer_expect(p, SHUFFLE_TAG_DATA, &data);
    interrupt(p);
}

TEST(a_signal_sends_fail_and_sets_the_exit_code)
{
    char path[] = NEW_PATH;
    struct frame frame;
    struct peer p;

    interrupt_file(&p, path, 100000);
    while (peer_frame(&p, &frame) && frame.tag == SHUFFLE_TAG_DATA) {
    }
    assert_int_equal(frame.tag, SHUFFLE_TAG_FAIL);
    peer_send_fail(&p, SHUFFLE_FAIL_SOURCE_LOST, 7, "whatever");
    peer_expect_error(&p, CMD_EXIT_SIGNAL + SIGINT, " records sent were confirmed\n");
    assert_memory_equal(p.errors, "weft: interrupted; 7 of ", 24);
    assert_null(strstr(p.errors, "whatever"));
    (void)unlink(path);
}

/* The node does not read the source while a sink is slow, so it does not see the FAIL.
 */
TEST(without_an_answer_the_acknowledged_records_are_unknown)
{
    char path[] = NEW_PATH;
    struct peer p;

    interrupt_file(&p, path, 3);
    peer_expect_end(&p, CMD_EXIT_SIGNAL + SIGINT,
            "weft: interrupted; an unknown number of the 3 records sent were "
            "confirmed\n");
    (void)unlink(path);
}

/* A source that waits for lines of a named pipe; the caller unlinks `path`. */
static void start_with_pipe(struct peer *p, char *path)
{
    (void)close(mkstemp(path));
    (void)unlink(path);
    assert_int_equal(mkfifo(path, 0600), 0);
    start_files(p, stoppable, path, 1);
    attach(p);
    peer_expect_silence(p->node.fd, 100);
}

TEST(a_named_pipe_is_read_when_it_has_a_writer)
{
    char path[] = NEW_PATH;
    struct peer p;
    int fd;

    start_with_pipe(&p, path);
    fd = open(path, O_WRONLY);
    assert_int_equal(write(fd, "a\nb", 3), 3);
    (void)close(fd);
    expect_records(&p, 2);
    expect_success(&p, 2);
    (void)unlink(path);
}

TEST(a_signal_ends_the_wait_for_a_named_pipe)
{
    char path[] = NEW_PATH;
    struct shuffle_wire_fail failed;
    struct peer p;

    start_with_pipe(&p, path);
    interrupt(&p);
    peer_expect(&p, SHUFFLE_TAG_FAIL, &failed);
    peer_send_fail(&p, SHUFFLE_FAIL_SOURCE_LOST, 0, "");
    assert_int_equal(peer_end(&p), CMD_EXIT_SIGNAL + SIGINT);
    (void)unlink(path);
}

/* Sends these bytes as raw records for node 42. */
static void start_raw(struct peer *p, const void *input, size_t size)
{
    struct send_options options = USUAL;

    options.files.stage = "laminar";
    options.files.to = 42;
    options.files.rows.is_raw = true;
    start_attached(p, &options);
    peer_write(p, input, size);
    peer_close_in(p);
}

TEST(raw_records_go_to_the_named_node)
{
    static const uint8_t input[] = {9, 0, 0, 0, 3, 0, 0, 0, 'a', 'b', 'c', 1, 0, 0, 0, 0, 0, 0, 0};
    struct shuffle_records left;
    struct shuffle_record record;
    struct shuffle_wire_data data;
    struct shuffle_wire_mark mark;
    struct peer p;

    start_raw(&p, input, sizeof(input));
    peer_expect(&p, SHUFFLE_TAG_DATA, &data);
    left = shuffle_records_of(data.records, SHUFFLE_FORMAT_LAMINAR, SHUFFLE_RECORD_MAX);
    assert_true(shuffle_records_next(&left, &record));
    assert_true(record.node == 42 && record.vnode == 9);
    assert_true(bytes_equal_text(record.body, "abc"));
    assert_true(shuffle_records_next(&left, &record));
    assert_true(record.node == 42 && record.vnode == 1);
    assert_int_equal(record.body.size, 0);
    assert_false(shuffle_records_next(&left, &record));
    peer_expect(&p, SHUFFLE_TAG_MARK, &mark);
    expect_success(&p, 2);
}

TEST(a_raw_record_that_is_cut_is_an_error)
{
    static const uint8_t input[] = {9, 0, 0, 0, 3, 0, 0, 0, 'a', 'b'};
    struct shuffle_wire_fail failed;
    struct peer p;

    start_raw(&p, input, sizeof(input));
    peer_expect(&p, SHUFFLE_TAG_FAIL, &failed);
    (void)shutdown(p.node.fd, SHUT_RDWR);
    peer_expect_error(&p, CMD_EXIT_FAILURE, "ends in the middle of record 1");
}
