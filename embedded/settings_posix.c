#include "embedded/settings_posix.h"

#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "api/socket_path_posix.h"
#include "base/clock_posix.h"
#include "base/xmalloc.h"
#include "conf/key_file_posix.h"
#include "node/daemon/bare_address_posix.h"
#include "conf/table.h"

enum {
    HOST_BYTES = 65,
};

#define NAME_NUMBERS (UINT64_C(1) << 40)

extern char **environ; /* NOLINT(cppcoreguidelines-*): the system's own */

/* Containers may share their host name and their process ids, so only chance makes a name
 * unique. */
static uint64_t draw_number(void)
{
    uint64_t number = clock_now_us(CLOCK_REALTIME);

    (void)!getrandom(&number, sizeof(number), 0);
    return number;
}

/* Without a data directory, the id derives from the name, which must therefore be unique. */
static void choose_name(struct conf *conf)
{
    char host[HOST_BYTES] = "weft";

    (void)gethostname(host, sizeof(host) - 1);
    (void)snprintf(conf->node.name, sizeof(conf->node.name), "%s-%ld-%010" PRIx64, host,
            (long)getpid(), draw_number() % NAME_NUMBERS);
}

static bool can_create_socket(const char *path)
{
    char copy[SOCKET_PATH_BYTES];

    return socket_path(path, copy, NULL) == 0 &&
           socket_path_prepare(path, SOCKET_GROUP_NONE, NULL) == 0 &&
           faccessat(AT_FDCWD, dirname(copy), W_OK | X_OK, AT_EACCESS) == 0;
}

/* A private socket lies beside the default one. If no file can be created there, the socket is
 * abstract, unless a group needs access to it. */
static int choose_private_socket(const struct conf *conf, char *path, struct error *err)
{
    int code = socket_path("", path, err);

    if (code == 0) {
        size_t size = strlen(path) - strlen(".sock");

        (void)snprintf(path + size, PATH_MAX - size, "-%016" PRIx64 ".sock", draw_number());
    }
    if (conf->node.socket_group[0] == '\0' && (code != 0 || !can_create_socket(path))) {
        socket_path_abstract(draw_number(), path);
        return 0;
    }
    return code;
}

static int choose_socket(const struct conf *conf, char *path, struct error *err)
{
    if (conf->node.socket[0] == '\0') {
        return choose_private_socket(conf, path, err);
    }
    if (conf->node.socket[0] == '/') {
        return socket_path(conf->node.socket, path, err);
    }
    if (getcwd(path, PATH_MAX) == NULL) {
        return error_set(err, ERR_IO, "the working directory is unknown; use an absolute path");
    }
    (void)strcat(strcat(path, "/"), conf->node.socket);
    return 0;
}

static void fill_in_defaults(struct conf *conf, struct conf_report *report)
{
    char path[PATH_MAX + 1 + CONF_SOCKET_BYTES];
    struct error err;

    if (conf->origins[conf_find("admin", "bind") - conf_table].source == CONF_DEFAULT) {
        conf->admin.bind = (struct conf_listen){.addr.family = ADDR_NONE};
    }
    if (conf->node.name[0] == '\0') {
        choose_name(conf);
    }
    if (choose_socket(conf, path, &err) != 0 || socket_path(path, conf->node.socket, &err) != 0) {
        conf_report_setting(report, conf, conf_find("node", "socket"), 0, "%s", err.text);
    }
}

/* Returns a list of the variables without WEFT_NODE_SOCKET, which tells the programs of a machine
 * where that machine's own node is. The caller frees the list. */
static char **select_variables(char *const *all)
{
    size_t count = 0;
    char **selected;

    while (all != NULL && all[count] != NULL) {
        count++;
    }
    selected = xcalloc(count + 1, sizeof(*selected));
    for (size_t from = 0, to = 0; from < count; from++) {
        struct bytes rest = bytes_text(all[from]);
        struct bytes name = bytes_cut(&rest, '=');

        if (!bytes_equal_text(name, "WEFT_NODE_SOCKET") &&
                !bytes_equal_text(name, "WEFT_NODE_SOCKET_FILE")) {
            selected[to++] = all[from];
        }
    }
    return selected;
}

void embedded_settings_read(
        struct conf *conf, const struct weft_embedded_options *options, struct conf_report *report)
{
    char **variables =
            select_variables(options->environment != NULL ? options->environment : environ);
    const char *file = options->file;
    char path[PATH_MAX];

    conf_init(conf);
    conf->is_embedded = true;
    if (file == NULL) {
        file = conf_env_file(variables, path, sizeof(path));
    }
    if (file != NULL) {
        conf_read_file(conf, file, report);
    }
    conf_read_env(conf, variables, report);
    for (size_t i = 0; options->settings != NULL && options->settings[i] != NULL; i++) {
        conf_set(conf, options->settings[i], report);
    }
    conf_use_credentials(conf, variables);
    free(variables);
    conf->security.key = options->key;
    conf_check(conf, report);
    bare_address_check(conf, report);
    key_file_check(conf, report);
    fill_in_defaults(conf, report);
}
