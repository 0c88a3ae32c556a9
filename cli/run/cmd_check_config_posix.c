/* `weft check-config`: checks the settings, and the files, group and directory that a node needs in
 * order to start with them. */
#include "cli/run/run.h"

#include <errno.h>
#include <grp.h>
#include <libgen.h>
#include <netdb.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/socket_path_posix.h"
#include "base/text/columns.h"
#include "base/text/write_json.h"
#include "cli/common/settings_posix.h"
#include "conf/key_file_posix.h"
#include "node/daemon/bare_address_posix.h"
#include "conf/table.h"
#include "node/daemon/cgroup_posix.h"
#include "node/daemon/socket_group_posix.h"

/* Where systemd finds the credentials of the installed service. */
#define CHECK_CREDENTIALS "/etc/credstore"

enum {
    QUOTED_BYTES = 4096, /* Room for one error message or path, quoted as JSON. */
};

/* --- secrets --- */

/* Returns true for a systemd credential. The service gets its own copy of such a file, so its
 * user need not be able to read the original. */
static bool is_credential(const char *file)
{
    return strncmp(file, CHECK_CREDENTIALS "/", sizeof(CHECK_CREDENTIALS "/") - 1) == 0;
}

static void check_token(struct settings *s)
{
    const char *file = s->conf.admin.token_file;
    char token[CONF_TOKEN_BYTES];
    struct error err;

    if (file[0] != '\0' && key_file_read_token(file, token, &err) != 0) {
        (void)error_prefix(&err, 0, "\"%s\" ", key_file_shown_name(file));
        conf_report_setting(
                &s->report, &s->conf, conf_find("admin", "token_file"), 0, "%s", err.text);
    }
    keyring_wipe(token, sizeof(token));
}

static void check_secrets(struct settings *s, bool are_credentials)
{
    if (is_credential(s->conf.security.key_file) == are_credentials) {
        key_file_check(&s->conf, &s->report);
    }
    if (is_credential(s->conf.admin.token_file) == are_credentials) {
        check_token(s);
    }
}

/* Drops root's privileges to those of the owner of node.data_dir, because the installed service
 * may be unable to read files that root can. The change is permanent, since the remaining work
 * needs no privileges. */
static void become_service_user(const struct settings *s)
{
    const char *dir = s->conf.node.data_dir;
    const struct passwd *user;
    struct stat st;
    int code;

    if (geteuid() != 0 || !cmd_has_service() || dir[0] == '\0' || stat(dir, &st) != 0 ||
            st.st_uid == 0) {
        return;
    }
    user = getpwuid(st.st_uid);
    code = user == NULL ? setgroups(0, NULL) : initgroups(user->pw_name, user->pw_gid);
    if (code == 0 && setgid(user == NULL ? st.st_gid : user->pw_gid) == 0) {
        (void)!setuid(st.st_uid);
    }
}

/* --- the machine --- */

static void check_group(struct settings *s)
{
    struct error err;
    gid_t group;

    if (socket_group(s->conf.node.socket_group, &group, &err) != 0) {
        conf_report_setting(
                &s->report, &s->conf, conf_find("node", "socket_group"), 0, "%s", err.text);
    }
}

/* The node creates the data directory but not its parents, so the parent must exist. */
static void check_data_dir(struct settings *s)
{
    char copy[CONF_DIR_BYTES];
    const char *parent = dirname(strcpy(copy, s->conf.node.data_dir));

    if (access(parent, F_OK) != 0 && errno == ENOENT) {
        conf_report_setting(&s->report, &s->conf, conf_find("node", "data_dir"), 0,
                "\"%s\" cannot be created, because its parent directory \"%s\" "
                "does not exist; create the parent first",
                s->conf.node.data_dir, parent);
    }
}

/* Checks that node.data_dir is a directory on a writable file system. Permissions are not checked,
 * because the node may run as a different user than this command. */
static void check_writable(struct settings *s)
{
    const char *dir = s->conf.node.data_dir;
    struct stat st;
    int reason;

    if (dir[0] == '\0' || stat(dir, &st) != 0) {
        return;
    }
    reason = !S_ISDIR(st.st_mode) ? ENOTDIR : access(dir, W_OK) != 0 && errno == EROFS ? EROFS : 0;
    if (reason != 0) {
        conf_report_setting(&s->report, &s->conf, conf_find("node", "data_dir"), 0,
                "cannot create files in \"%s\": %s", dir, strerror(reason));
    }
}

/* admin.bind and shuffle.bind are both TCP addresses, so they must differ. */
static void check_ports(struct settings *s)
{
    const struct addr *admin = &s->conf.admin.bind.addr;
    const struct addr *shuffle = &s->conf.shuffle.bind;

    if (admin->port != 0 && addr_equal(admin, shuffle)) {
        conf_report_setting(&s->report, &s->conf, conf_find("admin", "bind"), 0,
                "shuffle.bind uses the same address; give each a different port");
    }
}

/* Adds every error to the report. When run as root, checks the files with secrets as the user of
 * the installed service, who owns node.data_dir. */
static void check_machine(struct settings *s)
{
    check_group(s);
    check_data_dir(s);
    check_writable(s);
    check_ports(s);
    bare_address_check(&s->conf, &s->report);
    check_secrets(s, true);
    become_service_user(s);
    check_secrets(s, false);
}

static void check_seeds_resolve(struct settings *s)
{
    for (size_t i = 0; i < s->conf.cluster.seed.count; i++) {
        const char *host = s->conf.cluster.seed.items[i].host;
        struct addrinfo *found;
        struct addr literal;
        int status;

        if (addr_parse_host(bytes_text(host), &literal)) {
            continue;
        }
        status = getaddrinfo(host, NULL, &(struct addrinfo){.ai_socktype = SOCK_DGRAM}, &found);
        if (status == 0) {
            freeaddrinfo(found);
        } else {
            conf_report_add(&s->report, "cluster.seed: cannot resolve \"%s\": %s", host,
                    gai_strerror(status));
        }
    }
}

/* --- the command --- */

static void print_string(struct bytes text)
{
    char quoted[QUOTED_BYTES];

    columns_put_json(bytes_text(json_quote(text, quoted, sizeof(quoted))), stdout);
}

static void print_check_json(const struct settings *s)
{
    struct bytes lines = bytes_text(conf_report_text(&s->report));

    (void)fputs("{\"file\":", stdout);
    if (s->conf.file[0] == '\0') {
        (void)fputs("null", stdout);
    } else {
        print_string(bytes_text(s->conf.file));
    }
    (void)fputs(",\"mistakes\":[", stdout);
    for (const char *comma = ""; lines.size > 0; comma = ",") {
        (void)fputs(comma, stdout);
        print_string(bytes_cut(&lines, '\n'));
    }
    (void)puts("]}");
}

/* Errors are normally this command's output. With --show, the output is the settings, and errors
 * go to standard error. */
int cmd_check_config(const struct cli *cli)
{
    bool is_shown = cli->flag[CLI_SHOW].given;
    char override[CONF_OVERRIDE_BYTES];
    char warning[CONF_WARNING_BYTES];
    struct settings *s;
    bool is_valid;

    if (cmd_has_service()) {
        (void)setenv("CREDENTIALS_DIRECTORY", CHECK_CREDENTIALS, 0);
    }
    s = settings_open(cli, cli->arguments_count > 0 ? cli->arguments[0] : NULL);
    conf_env_warn(environ, stderr);
    for (size_t i = 0; i < s->conf.overrides_count; i++) {
        cmd_notice("warning: %s", conf_override_text(&s->conf, i, override));
    }
    conf_check(&s->conf, &s->report);
    check_machine(s);
    if (cli->flag[CLI_RESOLVE].given) {
        check_seeds_resolve(s);
    }
    if (conf_memory_warning(
                &s->conf, cgroup_memory_limit("", false), cgroup_memory_limit("", true), warning)) {
        cmd_notice("warning: %s", warning);
    }
    is_valid = s->report.mistakes == 0;
    if (cli_is_json(cli)) {
        print_check_json(s);
    } else if (!is_valid) {
        (void)fputs(conf_report_text(&s->report), is_shown ? stderr : stdout);
    } else if (is_shown) {
        conf_show(&s->conf, stdout);
    } else if (s->conf.file[0] == '\0') {
        (void)puts("the configuration is valid (no configuration file is in use)");
    } else {
        columns_put_text(bytes_text(s->conf.file), stdout);
        (void)puts(": the configuration is valid");
    }
    settings_close(s);
    return cmd_finish(is_valid ? CMD_EXIT_DONE : CMD_EXIT_CONFIG);
}
