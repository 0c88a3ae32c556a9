#include "connectors/pipe/handover_posix.h"

#include <sys/stat.h>
#include <sys/un.h>

#include "tests/unit/connectors/peer.h"

#define EPOCH_7 "00000000000000000007"

struct fixture {
    char path[sizeof("/tmp/weft-handover-XXXXXX")];
    struct pipe_options options;
    struct pipe_directory dir;
    struct handover handover;
};

static void open_fixture(struct fixture *f)
{
    *f = (struct fixture){.path = "/tmp/weft-handover-XXXXXX",
            .options = {.stage = "words"},
            .dir = {.options = &f->options, .path = f->path},
            .handover = {.dir = &f->dir}};
    assert_non_null(mkdtemp(f->path));
    f->dir.fd = open(f->path, O_RDONLY | O_DIRECTORY);
    (void)snprintf(f->dir.in, sizeof(f->dir.in), "%s/" PIPE_IN, f->path);
    (void)snprintf(f->dir.out, sizeof(f->dir.out), "%s/" PIPE_OUT, f->path);
    assert_int_equal(mkdir(f->dir.in, 0700), 0);
    assert_int_equal(mkdir(f->dir.out, 0700), 0);
}

static void close_fixture(struct fixture *f)
{
    (void)close(f->dir.fd);
    assert_int_equal(rmdir(f->dir.in), 0);
    assert_int_equal(rmdir(f->dir.out), 0);
    assert_int_equal(rmdir(f->path), 0);
}

static void create(const struct fixture *f, const char *name)
{
    assert_int_equal(close(openat(f->dir.fd, name, O_WRONLY | O_CREAT, 0600)), 0);
}

TEST(epoch_is_not_passed_while_its_output_is_uncommitted)
{
    static const char *const names[] = {"done-" EPOCH_7, "out/" EPOCH_7,
            "out/" EPOCH_7 "-0123456789abcdef",
            "out/.sent-00000000000000000000-00000000000000000001-" EPOCH_7};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        struct fixture f;

        open_fixture(&f);
        assert_int_equal(handover_find_passed(&f.handover, 5), 5);
        create(&f, names[i]);
        assert_int_equal(handover_find_passed(&f.handover, 8), 5);
        assert_int_equal(handover_find_passed(&f.handover, 9), 5);
        assert_int_equal(unlinkat(f.dir.fd, names[i], 0), 0);
        assert_int_equal(handover_find_passed(&f.handover, 9), 9);
        close_fixture(&f);
    }
}

static int check_handover(struct client *unused, const void *handover)
{
    struct error why;

    (void)unused;
    return handover_is_complete(handover, &why) ? 0 : 1;
}

/* Accepts a connection, and answers its request in two frames. */
static void answer_in_pieces(struct peer *p, int listener, const char *first, const char *last)
{
    struct shuffle_wire_call call;

    assert_int_equal(poll(&(struct pollfd){listener, POLLIN, 0}, 1, PEER_TIMEOUT_MS), 1);
    client_close(&p->node);
    client_adopt(&p->node, accept(listener, NULL, NULL));
    peer_expect(p, SHUFFLE_TAG_CALL, &call);
    peer_send(p, SHUFFLE_TAG_RESULT,
            &(struct shuffle_wire_result){.id = call.id, .json = bytes_text(first)});
    peer_send(p, SHUFFLE_TAG_RESULT,
            &(struct shuffle_wire_result){.id = call.id, .last = true, .json = bytes_text(last)});
}

TEST(reports_that_span_several_frames_complete_the_handover)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int listener = socket(AF_UNIX, SOCK_STREAM, 0);
    struct fixture f;
    struct peer p;

    open_fixture(&f);
    create(&f, "in/words-000000000007-1");
    (void)snprintf(address.sun_path, sizeof(address.sun_path), "%s/socket", f.path);
    f.options.send.socket = address.sun_path;
    assert_int_equal(bind(listener, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(listen(listener, 2), 0);
    peer_start(&p, check_handover, &f.handover);
    answer_in_pieces(&p, listener, "{\"error\":", "\"a member runs an earlier release\"}");
    answer_in_pieces(&p, listener, "{\"node\":\"1\",\"stages\":[{\"sink_rows\":", "[]}]}");
    assert_int_equal(peer_end(&p), 0);
    (void)close(listener);
    assert_int_equal(unlink(address.sun_path), 0);
    assert_int_equal(unlinkat(f.dir.fd, "in/words-000000000007-1", 0), 0);
    close_fixture(&f);
}
