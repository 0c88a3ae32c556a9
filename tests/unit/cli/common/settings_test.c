#include "cli/common/settings_posix.h"
#include "clients/c/find_socket_posix.h"

#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "api/socket_path_posix.h"
#include "connectors/common/cmd.h"
#include "tests/cmocka.h"

enum {
    OTHER_USER = 54321, /* an unused user id */
    WORDS_MAX = 16,
    TEXT_BYTES = 512,
};

struct parsed {
    char text[TEXT_BYTES];
    char *words[WORDS_MAX];
    struct cli cli;
};

static struct cli *parse(struct parsed *parsed, const char *line)
{
    int count = 0;
    struct error err;

    (void)strcpy(parsed->text, line);
    for (char *word = strtok(parsed->text, " "); word != NULL; word = strtok(NULL, " ")) {
        parsed->words[count] = word;
        count++;
    }
    assert_int_equal(cli_parse(&parsed->cli, count, parsed->words, &err), 0);
    return &parsed->cli;
}

/* A file with one setting, which the test removes. */
static void make_file(char *path, const char *text)
{
    int fd = mkstemp(path);

    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    (void)close(fd);
}

TEST(the_socket_flag_overrides_the_variable_and_the_settings)
{
    char file[] = "/tmp/weft-ini-XXXXXX";
    char line[TEXT_BYTES];
    struct parsed p;

    make_file(file, "[node]\nsocket = /of/file\n");
    assert_int_equal(setenv("WEFT_CONFIG", file, 1), 0);
    assert_int_equal(unsetenv("WEFT_NODE_SOCKET"), 0);

    assert_int_equal(settings_apply(parse(&p, "weft info")), 0);
    assert_string_equal(p.cli.socket, "/of/file");
    assert_int_equal(setenv("WEFT_NODE_SOCKET", "/of/env", 1), 0);
    assert_int_equal(settings_apply(parse(&p, "weft info")), CMD_EXIT_USAGE);
    assert_int_equal(settings_apply(parse(&p, "weft info -s node.socket=/of/set")), 0);
    assert_string_equal(p.cli.socket, "/of/set");
    (void)snprintf(line, sizeof(line), "weft info -s node.socket=/of/set -S /of/flag -c %s", file);
    assert_int_equal(settings_apply(parse(&p, line)), 0);
    assert_string_equal(p.cli.socket, "/of/flag");

    assert_int_equal(unsetenv("WEFT_NODE_SOCKET"), 0);
    assert_int_equal(unsetenv("WEFT_CONFIG"), 0);
    (void)unlink(file);
}

/* Checks that the commands and the libraries both accept the variables, or both refuse them. */
static void expect_variables(const char *settings, const char *socket, bool are_accepted)
{
    char file[] = "/tmp/weft-ini-XXXXXX";
    char found[SOCKET_PATH_BYTES];
    struct parsed p;

    if (settings != NULL) {
        make_file(file, settings);
    }
    assert_int_equal(setenv("WEFT_CONFIG", file, 1) | setenv("WEFT_NODE_SOCKET", socket, 1), 0);
    assert_int_equal(settings_apply(parse(&p, "weft info")), are_accepted ? 0 : CMD_EXIT_USAGE);
    assert_int_equal(find_socket(found, NULL), are_accepted ? 0 : ERR_INVALID);
    if (are_accepted) {
        assert_string_equal(p.cli.socket, socket);
        assert_string_equal(found, socket);
    }
    assert_int_equal(unsetenv("WEFT_CONFIG") | unsetenv("WEFT_NODE_SOCKET"), 0);
    (void)unlink(file);
}

TEST(variables_that_may_select_different_nodes_are_refused)
{
    expect_variables("[node]\nsocket = /tmp/test.sock\n", "/tmp/live.sock", false);
    expect_variables("[node]\nsocket = /tmp/weft.sock\n", "/dev/weft.sock", false);
    expect_variables("[gossip]\nphi = x\n[node]\nsocket = /test.sock\n", "/live.sock", false);
    expect_variables(NULL, "/tmp/live.sock", false);
}

TEST(file_that_names_the_same_socket_or_none_is_no_conflict)
{
    expect_variables("[node]\nsocket = /no/such.sock\n", "/no/such.sock", true);
    expect_variables("[node]\nsocket = /tmp/not-yet.sock\n", "/tmp/.//not-yet.sock", true);
    expect_variables("[node]\nname = alpha\n", "/tmp/live.sock", true);
    expect_variables("[gossip]\nphi = x\n", "/tmp/live.sock", true);
}

TEST(quotes_around_paths_in_variables_are_removed)
{
    char file[] = "/tmp/weft-ini-XXXXXX";
    char quoted[TEXT_BYTES];
    struct parsed p;

    make_file(file, "[node]\nsocket = /of/file\n");
    (void)snprintf(quoted, sizeof(quoted), "\"%s\" ", file);
    assert_int_equal(setenv("WEFT_CONFIG", quoted, 1), 0);
    assert_int_equal(settings_apply(parse(&p, "weft info")), 0);
    assert_string_equal(p.cli.socket, "/of/file");
    assert_int_equal(setenv("WEFT_NODE_SOCKET", "'/of/file'", 1), 0);
    assert_int_equal(settings_apply(parse(&p, "weft info")), 0);
    assert_string_equal(p.cli.socket, "/of/file");
    assert_int_equal(setenv("WEFT_NODE_SOCKET", "~/env", 1), 0);
    assert_int_equal(settings_apply(parse(&p, "weft info")), CMD_EXIT_USAGE);

    assert_int_equal(unsetenv("WEFT_NODE_SOCKET"), 0);
    assert_int_equal(unsetenv("WEFT_CONFIG"), 0);
    (void)unlink(file);
}

TEST(a_missing_config_file_is_a_mistake)
{
    struct parsed p;
    struct settings *s = settings_open(parse(&p, "weft run -c /nowhere/weft.ini"), NULL);

    assert_int_equal(s->report.mistakes, 1);
    assert_contains(conf_report_text(&s->report), "/nowhere/weft.ini");
    settings_close(s);
}

TEST(the_socket_flag_sets_node_socket)
{
    struct parsed p;
    struct settings *s = settings_open(parse(&p, "weft run -S /of/flag"), NULL);

    assert_int_equal(s->report.mistakes, 0);
    assert_string_equal(s->conf.node.socket, "/of/flag");
    settings_close(s);
}

TEST(a_too_long_socket_path_is_rejected)
{
    char configured[2 * SOCKET_PATH_BYTES];
    char path[SOCKET_PATH_BYTES];
    struct error err;

    memset(configured, 'x', sizeof(configured) - 1);
    configured[sizeof(configured) - 1] = '\0';
    assert_int_equal(socket_path(configured, path, &err), ERR_INVALID);
    assert_contains(err.text, "107 bytes");
}

/* Runs `check` as a user other than root; -1 if that is not permitted. */
static int as_other_user(int (*check)(void))
{
    int status;
    pid_t pid = fork();

    assert_true(pid >= 0);
    if (pid == 0) {
        if (setuid(OTHER_USER) != 0) {
            _exit(99);
        }
        _exit(check());
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status) == 99 ? -1 : WEXITSTATUS(status);
}

/* 0, or the number of the step that failed. */
static int check_user_paths(void)
{
    static const char tmp_path[] = "/tmp/weft-54321/weft.sock";
    char path[SOCKET_PATH_BYTES];
    struct error err;

    (void)setenv("XDG_RUNTIME_DIR", "/run/user/54321", 1);
    if (socket_path("", path, &err) != 0 || strcmp(path, "/run/user/54321/weft.sock") != 0) {
        return 1;
    }
    (void)unsetenv("XDG_RUNTIME_DIR");
    if (socket_path("", path, &err) != 0 || strcmp(path, tmp_path) != 0) {
        return 2;
    }
    if (socket_path_check(path, &err) != 0) {
        return 3; /* a missing directory is accepted */
    }
    if (socket_path_prepare(path, SOCKET_GROUP_NONE, &err) != 0 ||
            socket_path_check(path, &err) != 0) {
        return 4;
    }
    if (chmod("/tmp/weft-54321", 0755) != 0 || socket_path_check(path, &err) != ERR_DENIED) {
        return 5; /* readable for others */
    }
    if (rmdir("/tmp/weft-54321") != 0 || symlink("/tmp", "/tmp/weft-54321") != 0 ||
            socket_path_check(path, &err) != ERR_DENIED ||
            socket_path_prepare(path, SOCKET_GROUP_NONE, &err) != ERR_DENIED) {
        return 6; /* a symbolic link */
    }
    return unlink("/tmp/weft-54321") == 0 ? 0 : 7;
}

TEST(in_tmp_only_the_users_own_directory_is_trusted)
{
    int step = as_other_user(check_user_paths);

    skip_unless(step >= 0, "root, to become another user");
    assert_int_equal(step, 0);
}

/* The node itself reports mistakes in its settings. */
TEST(align_timeout_with_a_mistake_is_the_default)
{
    char file[] = "/tmp/weft-ini-XXXXXX";
    struct parsed p;

    assert_int_equal(settings_apply(parse(&p, "weft barrier -s checkpoint.align_timeout=3s")), 0);
    assert_int_equal(p.cli.align_timeout_ms, 3000);
    make_file(file, "[checkpoint]\nalign_timeout = soon\n[gossip]\nphi = x\n");
    assert_int_equal(setenv("WEFT_CONFIG", file, 1), 0);
    assert_int_equal(settings_apply(parse(&p, "weft barrier -S /of/flag")), 0);
    assert_int_equal(p.cli.align_timeout_ms, 8000);
    assert_int_equal(unsetenv("WEFT_CONFIG"), 0);
    (void)unlink(file);
}
