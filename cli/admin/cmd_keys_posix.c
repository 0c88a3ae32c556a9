/* The `weft keys` commands, which generate a cluster key and replace it while the cluster runs.
 *
 * A change is requested repeatedly until every node has applied it, so that it also reaches
 * nodes that are busy or have just started. */
#include "cli/admin/admin.h"

#include <fcntl.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/keyring.h"
#include "base/text/read_json.h"
#include "conf/key_file_posix.h"

/* Prints a new cluster key, and makes the output file private if other users can access it. A
 * file that is already closed to them keeps its mode, because it may be shared with a service's
 * group on purpose. */
int cmd_keys_gen(const struct cli *cli)
{
    char key[KEYRING_KEY_TEXT_BYTES + 1];
    struct stat out;

    (void)cli;
    (void)prctl(PR_SET_DUMPABLE, 0);
    (void)setvbuf(stdout, NULL, _IONBF, 0); /* a buffer would keep a copy of the key */
    (void)keyring_generate(key);
    key[KEYRING_KEY_TEXT_BYTES - 1] = '\n';
    key[KEYRING_KEY_TEXT_BYTES] = '\0';
    if (fstat(STDOUT_FILENO, &out) == 0 && S_ISREG(out.st_mode) && (out.st_mode & S_IRWXO) != 0 &&
            fchmod(STDOUT_FILENO, S_IRUSR | S_IWUSR) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "cannot set the mode of the key file");
    }
    (void)fputs(key, stdout);
    keyring_wipe(key, sizeof(key));
    return cmd_finish(CMD_EXIT_DONE);
}

/* Returns false if every node has applied the change, and otherwise prints the reason. */
static bool show_obstacle(struct json_object *answer, uint64_t wanted, FILE *out)
{
    struct bytes node = json_string(json_item(json_field(answer, "waits_for"), 0));

    (void)wanted;
    if (json_text(answer, "obstacle").size > 0) {
        show_template(out, answer, "{obstacle}");
    } else {
        (void)fprintf(out, "node %.*s has not updated its cluster keys yet", (int)node.size,
                (const char *)node.data);
    }
    return node.size > 0;
}

/* Repeats a request until every node has applied it. `key` is the new cluster key or a
 * fingerprint. */
static int change(
        const struct cli *cli, uint64_t deadline_ms, enum request_command command, struct bytes key)
{
    static const char *const confirmations[] = {
            [REQUEST_KEYS_ADD] = "every node has key {fingerprint}",
            [REQUEST_KEYS_USE] = "every node encrypts with key {fingerprint}",
            [REQUEST_KEYS_REMOVE] = "no node has key {fingerprint}",
    };
    struct cmd_goal goal = {.request = {.command = command, .key = key},
            .field = "fingerprint",
            .show_missing = show_obstacle};
    struct client client;
    struct client_answer answer;
    int code = cmd_ask_until(cli, &goal, deadline_ms, &client, &answer);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    if (goal.is_missing) {
        code = cmd_fail(CMD_EXIT_TIMED_OUT,
                "timed out: %s; repeat the command when that is resolved", goal.missing);
    } else {
        struct json_object *json = json_parse(answer.json);

        show_template(stdout, json, confirmations[command]);
        (void)puts(json_count(json_field(json, "skipped")) == 0
                           ? ""
                           : ", except the nodes that have no cluster key at all");
        json_close(json);
    }
    client_close(&client);
    return code;
}

/* Fills the ring from a key file, from standard input if `path` is "-", or with one new key if
 * `path` is NULL. */
static int load_keys(const char *path, struct keyring *ring, struct error *err)
{
    char key[KEYRING_KEY_TEXT_BYTES];
    int code;

    if (path != NULL) {
        code = strcmp(path, "-") == 0 ? key_file_read_stream(STDIN_FILENO, ring, err)
                                      : key_file_read(AT_FDCWD, path, ring, err);
        return code == 0 ? 0 : error_prefix(err, code, "\"%s\" ", key_file_shown_name(path));
    }
    (void)keyring_generate(key);
    code = keyring_parse(ring, bytes_text(key), err);
    keyring_wipe(key, sizeof(key));
    return code;
}

static int add_keys(const struct cli *cli, uint64_t deadline_ms, const struct keyring *ring)
{
    char key[KEYRING_KEY_TEXT_BYTES];
    int code = CMD_EXIT_DONE;

    for (size_t i = 0; i < ring->count && code == CMD_EXIT_DONE; i++) {
        keyring_key_text(ring->keys[i].secret, key);
        code = change(cli, deadline_ms, REQUEST_KEYS_ADD, bytes_text(key));
    }
    keyring_wipe(key, sizeof(key));
    return code;
}

/* Adds the ring's keys, switches to the first of them, and removes every other key that any node
 * had before. A node that missed an earlier rotation may have keys that this node lacks. */
static int rotate(const struct cli *cli, uint64_t deadline_ms, const struct keyring *ring)
{
    char first[KEYRING_ID_TEXT_BYTES];
    struct client client;
    struct client_answer answer;
    struct json_object *old;
    int code = cmd_ask(cli, &(struct request){.command = REQUEST_KEYS}, "fingerprint", deadline_ms,
            &client, &answer);

    if (code != CMD_EXIT_DONE) {
        return code;
    }
    old = json_parse(answer.json);
    client_close(&client);
    code = add_keys(cli, deadline_ms, ring);
    if (code == CMD_EXIT_DONE) {
        code = change(cli, deadline_ms, REQUEST_KEYS_USE,
                bytes_text(keyring_id_text(ring->keys[0].id, first)));
    }
    for (size_t i = 0; i < json_count(old) && code == CMD_EXIT_DONE; i++) {
        struct bytes fingerprint = json_text(json_item(old, i), "fingerprint");
        uint64_t id;

        if (!keyring_id_parse(fingerprint, &id) || keyring_find(ring, id) == NULL) {
            code = change(cli, deadline_ms, REQUEST_KEYS_REMOVE, fingerprint);
        }
    }
    json_close(old);
    return code;
}

/* Runs `weft keys add` or `weft keys rotate`. */
static int install_keys(const struct cli *cli, uint64_t deadline_ms)
{
    const char *path = cli->arguments_count > 0 ? cli->arguments[0] : NULL;
    struct keyring ring;
    struct error err;
    int code;

    if (keyring_init(&ring, bytes_of(NULL, 0), &err) != 0 || load_keys(path, &ring, &err) != 0) {
        code = cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    } else {
        code = cli->verb == CLI_KEYS_ADD ? add_keys(cli, deadline_ms, &ring)
                                         : rotate(cli, deadline_ms, &ring);
    }
    keyring_close(&ring);
    return code;
}

int cmd_keys_change(const struct cli *cli)
{
    uint64_t deadline_ms = cmd_deadline_ms(cli_timeout_ms(cli));
    int code;

    (void)prctl(PR_SET_DUMPABLE, 0); /* a core file would contain keys */
    if (cli->verb == CLI_KEYS_USE) {
        code = change(cli, deadline_ms, REQUEST_KEYS_USE, bytes_text(cli->arguments[0]));
    } else if (cli->verb == CLI_KEYS_REMOVE) {
        code = change(cli, deadline_ms, REQUEST_KEYS_REMOVE, bytes_text(cli->arguments[0]));
    } else {
        code = install_keys(cli, deadline_ms);
    }
    return cmd_finish(code);
}
