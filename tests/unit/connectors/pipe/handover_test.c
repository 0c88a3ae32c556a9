#include "connectors/pipe/handover_posix.h"

#include <sys/stat.h>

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
