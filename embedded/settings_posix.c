#include "embedded/settings_posix.h"

#include <inttypes.h>
#include <limits.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "api/socket_path_posix.h"
#include "conf/key_file_posix.h"
#include "node/daemon/bare_address_posix.h"
#include "conf/table.h"

enum {
    HOST_BYTES = 65,
};

extern char **environ; /* NOLINT(cppcoreguidelines-*): the system's own */

/* Without a data directory, the id derives from the name, which must therefore be unique. */
static void choose_name(struct conf *conf, unsigned number)
{
    char host[HOST_BYTES] = "weft";

    (void)gethostname(host, sizeof(host) - 1);
    (void)snprintf(
            conf->node.name, sizeof(conf->node.name), "%s-%ld-%u", host, (long)getpid(), number);
}

/* A private socket lies beside the default one. Its name is random, because processes of several
 * containers may have the same id and share the directory. */
static int choose_socket(const struct conf *conf, unsigned number, char *path, struct error *err)
{
    uint64_t chance = ((uint64_t)getpid() << 32) + number;
    size_t size;

    if (conf->node.socket[0] == '/') {
        return socket_path(conf->node.socket, path, err);
    }
    if (conf->node.socket[0] != '\0') {
        if (getcwd(path, PATH_MAX) == NULL) {
            return error_set(err, ERR_IO, "the working directory is unknown; use an absolute path");
        }
        (void)strcat(strcat(path, "/"), conf->node.socket);
        return 0;
    }
    if (socket_path("", path, err) != 0) {
        return ERR_INVALID;
    }
    (void)!getrandom(&chance, sizeof(chance), GRND_NONBLOCK);
    size = strlen(path) - strlen(".sock");
    (void)snprintf(path + size, PATH_MAX - size, "-%016" PRIx64 ".sock", chance);
    return 0;
}

static void fill_in_defaults(struct conf *conf, struct conf_report *report)
{
    static atomic_uint nodes;
    unsigned number = ++nodes;
    char path[PATH_MAX + 1 + CONF_SOCKET_BYTES];
    struct error err;

    if (conf->origins[conf_find("admin", "bind") - conf_table].source == CONF_DEFAULT) {
        conf->admin.bind = (struct conf_listen){.addr.family = ADDR_NONE};
    }
    if (conf->node.name[0] == '\0') {
        choose_name(conf, number);
    }
    if (choose_socket(conf, number, path, &err) != 0 ||
            socket_path(path, conf->node.socket, &err) != 0) {
        conf_report_setting(report, conf, conf_find("node", "socket"), 0, "%s", err.text);
    }
}

void embedded_settings_read(struct conf *conf, const char *file, const char *const *settings,
        struct conf_report *report)
{
    char path[PATH_MAX];

    conf_init(conf);
    if (file == NULL) {
        file = conf_env_file(path, sizeof(path));
    }
    if (file != NULL) {
        conf_read_file(conf, file, report);
    }
    if (environ != NULL) {
        conf_read_env(conf, environ, report);
    }
    for (size_t i = 0; settings != NULL && settings[i] != NULL; i++) {
        conf_set(conf, settings[i], report);
    }
    conf_use_credentials(conf);
    conf_check(conf, report);
    bare_address_check(conf, report);
    key_file_check(conf, report);
    fill_in_defaults(conf, report);
}
