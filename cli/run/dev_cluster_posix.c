#include "cli/run/dev_cluster_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/addr_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/keyring.h"
#include "base/text/format.h"
#include "base/trust_posix.h"
#include "cli/common/ask.h"

enum {
    DEFAULT_NODES = 3,
    /* Node 1 uses the default ports if they are free. */
    FIRST_PORT = 7741,
    PORTS_PER_NODE = 10,
    PORTS_PER_CLUSTER = 200,
    PORT_RANGES = 20,
    SETTINGS_BYTES = 4096 + 4 * DEV_PATH_BYTES,
};

/* The ports of one node, relative to its first. */
enum port {
    GOSSIP_PORT,
    SHUFFLE_PORT,
    CONSOLE_PORT,
};

static const char name_prefix[] = "weft-dev-";

const char *dev_cluster_file(const struct dev_cluster *c, unsigned node, const char *suffix,
        char path[static DEV_PATH_BYTES])
{
    bool has_slash = c->dir[strlen(c->dir) - 1] == '/';

    (void)snprintf(path, DEV_PATH_BYTES, "%s%s%u%s", c->dir, has_slash ? "" : "/", node, suffix);
    return path;
}

const char *dev_cluster_socket(
        const struct dev_cluster *c, unsigned node, char path[static DEV_PATH_BYTES])
{
    if (node == 1) {
        (void)snprintf(path, DEV_PATH_BYTES, "%s", c->socket);
    } else {
        (void)snprintf(path, DEV_PATH_BYTES, "%s.%u", c->socket, node);
    }
    return path;
}

/* A running node holds a lock in its data directory (node/daemon/store_posix.h). */
pid_t dev_cluster_pid(const struct dev_cluster *c, unsigned node)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    char path[DEV_PATH_BYTES];
    int fd = open(dev_cluster_file(c, node, "/lock", path), O_RDONLY | O_CLOEXEC);
    bool is_held;

    if (fd < 0) {
        return 0;
    }
    is_held = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    (void)close(fd);
    return is_held && lock.l_pid > 0 ? lock.l_pid : 0;
}

int dev_cluster_write(const char *path, const char *text, mode_t mode, struct error *err)
{
    char temporary[DEV_PATH_BYTES + sizeof(".new")];
    int fd;

    (void)snprintf(temporary, sizeof(temporary), "%s.new", path);
    (void)unlink(temporary);
    fd = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (fd < 0 || dprintf(fd, "%s", text) < 0) {
        descriptor_close(&fd);
    }
    if (fd < 0 || close(fd) != 0 || rename(temporary, path) != 0) {
        return error_set_system(err, ERR_IO, errno, "cannot write \"%s\"", path);
    }
    return 0;
}

/* --- ports --- */

static unsigned port_of(const struct dev_cluster *c, unsigned node, enum port port)
{
    return c->first_port + (node - 1) * PORTS_PER_NODE + port;
}

/* Returns true if the port is free on loopback, and otherwise sets errno. */
static bool can_bind(const struct dev_cluster *c, unsigned node, enum port port)
{
    struct addr at = addr_ipv4(127, 0, 0, 1, (uint16_t)port_of(c, node, port));
    struct addr bound;
    struct error err;
    int fd = port == GOSSIP_PORT ? addr_posix_listen_udp(&at, &bound, &err)
                                 : addr_posix_listen(&at, &bound, &err);

    if (fd < 0) {
        errno = err.system_error;
        return false;
    }
    (void)close(fd);
    return true;
}

static bool are_ports_free(const struct dev_cluster *c)
{
    for (unsigned node = 1; node <= c->nodes_count; node++) {
        if (!can_bind(c, node, GOSSIP_PORT) || !can_bind(c, node, SHUFFLE_PORT) ||
                !can_bind(c, node, CONSOLE_PORT)) {
            return false;
        }
    }
    return true;
}

/* Ports look free until the nodes bind them, and while a node is down. An abstract socket reserves
 * them, because its name belongs to the same network namespace and vanishes with this process.
 * Returns false only if another cluster has the reservation. */
static bool reserve_ports(struct dev_cluster *c)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    (void)snprintf(
            address.sun_path + 1, sizeof(address.sun_path) - 1, "weft-dev-ports-%u", c->first_port);
    descriptor_close(&c->ports_fd);
    c->ports_fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    return c->ports_fd < 0 ||
           bind(c->ports_fd, (const struct sockaddr *)&address, sizeof(address)) == 0 ||
           errno != EADDRINUSE;
}

static int choose_ports(struct dev_cluster *c, struct error *err)
{
    for (unsigned range = 0; range < PORT_RANGES; range++) {
        c->first_port = FIRST_PORT + range * PORTS_PER_CLUSTER;
        if (reserve_ports(c) && are_ports_free(c)) {
            c->console_port = port_of(c, 1, CONSOLE_PORT);
            return 0;
        }
    }
    return error_set(err, ERR_IO, "cannot find free ports on 127.0.0.1 between %d and %d: %s",
            FIRST_PORT, FIRST_PORT + PORT_RANGES * PORTS_PER_CLUSTER, strerror(errno));
}

/* --- the directory --- */

static int open_directory(struct dev_cluster *c, struct error *err)
{
    if ((mkdir(c->dir, 0700) != 0 && errno != EEXIST) ||
            (c->dir_fd = open(c->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0 ||
            access(c->dir, W_OK) != 0 || realpath(c->dir, c->absolute_dir) == NULL) {
        return error_set(err, ERR_IO,
                "cannot store the cluster in \"%s\": %s; choose another directory with --dir",
                c->dir, strerror(errno));
    }
    if (flock(c->dir_fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
        return error_set(err, ERR_IO,
                "weft dev is already running in \"%s\"; use that cluster, or stop it first",
                c->dir);
    }
    return 0;
}

/* Takes the cluster's name and size from the settings of an earlier run, if there are
 * any. A file that `weft dev` did not write must not be overwritten. */
static int read_earlier_settings(struct dev_cluster *c, unsigned node, struct error *err)
{
    struct conf_report report = {0};
    char path[DEV_PATH_BYTES];
    struct conf conf;
    int code = 0;

    if (access(dev_cluster_file(c, node, ".ini", path), F_OK) != 0) {
        return 0;
    }
    conf_init(&conf);
    conf_read_file(&conf, path, &report);
    if (strncmp(conf.cluster.name, name_prefix, strlen(name_prefix)) != 0 ||
            conf.checkpoint.expect < node || conf.checkpoint.expect > CLI_DEV_NODES_MAX) {
        code = error_set(err, ERR_INVALID,
                "\"%s\" was not written by weft dev, or has been changed; choose another directory "
                "with --dir",
                path);
    } else {
        memcpy(c->name, conf.cluster.name, sizeof(c->name));
        c->nodes_count = (unsigned)conf.checkpoint.expect;
    }
    conf_report_close(&report);
    return code;
}

/* A program is often tried with several numbers of nodes, but a cluster's size cannot change. */
static void choose_directory(struct dev_cluster *c, const struct cli *cli)
{
    const struct cli_value *nodes = &cli->flag[CLI_NODES];

    if (cli->flag[CLI_DIR].given) {
        c->dir = cli->flag[CLI_DIR].text;
        return;
    }
    c->dir = "weft-dev";
    if (cli->arguments_count > 0 && nodes->given && read_earlier_settings(c, 1, NULL) == 0 &&
            c->nodes_count != 0 && c->nodes_count != nodes->number) {
        (void)snprintf(c->sized_dir, sizeof(c->sized_dir), "weft-dev-%u", (unsigned)nodes->number);
        c->dir = c->sized_dir;
    }
}

/* Each directory gets its own cluster name, so that two clusters never merge when one
 * uses a port that the other has used before. */
static int choose_nodes(struct dev_cluster *c, const struct cli_value *wanted, struct error *err)
{
    struct stat st = {0};
    int code = 0;

    (void)fstat(c->dir_fd, &st);
    (void)snprintf(c->name, sizeof(c->name), "%s%llx", name_prefix, (unsigned long long)st.st_ino);
    c->nodes_count = wanted->given ? (unsigned)wanted->number : DEFAULT_NODES;
    for (unsigned node = 1; code == 0 && node <= c->nodes_count; node++) {
        code = read_earlier_settings(c, node, err);
    }
    if (code == 0 && wanted->given && wanted->number != c->nodes_count) {
        return error_set(err, ERR_INVALID,
                "\"%s\" holds a cluster that was created with --nodes %u, and its size cannot be "
                "changed; omit --nodes, choose another directory with --dir, or delete this one to "
                "start afresh",
                c->dir, c->nodes_count);
    }
    return code;
}

/* --- sockets --- */

static int choose_socket(struct dev_cluster *c, const struct cli_value *flag, struct error *err)
{
    char path[DEV_PATH_BYTES] = "";
    char current[PATH_MAX] = "";
    int code;

    if (flag->given) {
        bool is_relative = flag->text[0] != '/' && getcwd(current, sizeof(current)) != NULL;

        (void)snprintf(path, sizeof(path), "%s%s%s", current, is_relative ? "/" : "", flag->text);
    }
    code = socket_path(path, c->socket, err);
    if (code == 0) {
        code = socket_path_prepare(c->socket, SOCKET_GROUP_NONE, err);
    }
    return code == 0 ? socket_path_hold(c->socket, &c->starting_fd, err) : code;
}

static int check_not_running(const struct dev_cluster *c, unsigned node, struct error *err)
{
    pid_t pid = dev_cluster_pid(c, node);
    char path[DEV_PATH_BYTES];

    if (pid != 0) {
        return error_set(err, ERR_IO, "node %u of \"%s\" is still running; stop it with `kill %ld`",
                node, c->dir, (long)pid);
    }
    if (socket_path_is_listening(dev_cluster_socket(c, node, path))) {
        return error_set(err, ERR_IO,
                "another node is already listening on %s; stop it, or give this cluster another "
                "socket with -S PATH",
                path);
    }
    return 0;
}

/* --- secrets --- */

static int write_secret(const struct dev_cluster *c, const char *name, struct error *err)
{
    char secret[KEYRING_KEY_TEXT_BYTES + 1];
    char path[DEV_PATH_BYTES];
    int code;

    (void)keyring_generate(secret);
    (void)snprintf(path, sizeof(path), "%s/%s", c->dir, name);
    code = dev_cluster_write(path, strcat(secret, "\n"), 0600, err);
    keyring_wipe(secret, sizeof(secret));
    return code;
}

/* Where the kernel cannot tell the user, nodes need a cluster key, and the console a token. */
static int write_secrets(struct dev_cluster *c, struct error *err)
{
    struct trust trust;
    int code = 0;

    trust_init(&trust, c->socket);
    c->has_token = !trust.knows_tcp;
    c->has_key = !trust.knows_tcp || !trust.knows_udp;
    trust_close(&trust);
    if (c->has_key) {
        code = write_secret(c, "dev.key", err);
    }
    return code == 0 && c->has_token ? write_secret(c, "dev.token", err) : code;
}

/* --- settings --- */

/* An INI file cannot hold every path, so parse the text as the node will. */
static int check_paths(
        const char *text, const char *data_dir, const char *socket, struct error *err)
{
    struct conf conf;
    struct conf_report report = {0};
    int code = 0;

    conf_init(&conf);
    conf_read_text(&conf, bytes_text(text), &report);
    if (strcmp(conf.node.data_dir, data_dir) != 0) {
        code = error_set(err, ERR_INVALID,
                "choose another directory with --dir: the path of a data directory is limited to "
                "%d bytes and cannot contain \" #\", \" ;\" or control characters, but it would be "
                "\"%s\"",
                CONF_DIR_BYTES - 1, data_dir);
    } else if (strcmp(conf.node.socket, socket) != 0) {
        code = error_set(err, ERR_INVALID,
                "choose another socket with -S: its path is limited to %d bytes and cannot contain "
                "\" #\", \" ;\" or control characters, but it would be \"%s\"",
                CONF_SOCKET_BYTES - 1, socket);
    }
    conf_report_close(&report);
    return code;
}

static int write_settings(const struct dev_cluster *c, unsigned node, struct error *err)
{
    char text[SETTINGS_BYTES] = "";
    char data_dir[DEV_PATH_BYTES];
    char socket[DEV_PATH_BYTES];
    char path[DEV_PATH_BYTES];

    (void)snprintf(data_dir, sizeof(data_dir), "%s/%u", c->absolute_dir, node);
    format_append(text, sizeof(text),
            "# weft dev writes this file each time it starts, so changes are lost.\n\n"
            "[node]\nid = %u\nname = node%u\ndata_dir = %s\nsocket = %s\n\n"
            "[cluster]\nname = %s\nnew = yes\n",
            node, node, data_dir, dev_cluster_socket(c, node, socket), c->name);
    for (unsigned seed = 1; seed <= c->nodes_count; seed++) {
        format_append(text, sizeof(text), "seed = 127.0.0.1:%u\n", port_of(c, seed, GOSSIP_PORT));
    }
    format_append(text, sizeof(text),
            "\n[gossip]\nbind = 127.0.0.1:%u\n\n"
            "[shuffle]\nbind = 127.0.0.1:%u\n\n"
            "[checkpoint]\nexpect = %u\n\n"
            "[admin]\nbind = 127.0.0.1:%u\n\n"
            "[log]\nformat = text\n",
            port_of(c, node, GOSSIP_PORT), port_of(c, node, SHUFFLE_PORT), c->nodes_count,
            port_of(c, node, CONSOLE_PORT));
    if (c->has_key) {
        format_append(text, sizeof(text), "\n[security]\nkey_file = %s/dev.key\n", c->absolute_dir);
    }
    if (c->has_token) {
        format_append(
                text, sizeof(text), "\n[admin]\ntoken_file = %s/dev.token\n", c->absolute_dir);
    }
    if (check_paths(text, data_dir, socket, err) != 0) {
        return ERR_INVALID;
    }
    return dev_cluster_write(dev_cluster_file(c, node, ".ini", path), text, 0666, err);
}

/* --- life cycle --- */

int dev_cluster_open(struct dev_cluster *c, const struct cli *cli, struct error *err)
{
    int code;

    *c = (struct dev_cluster){.dir_fd = -1, .starting_fd = -1, .ports_fd = -1};
    choose_directory(c, cli);
    code = open_directory(c, err);
    if (code == 0) {
        code = choose_socket(c, &cli->flag[CLI_SOCKET], err);
    }
    if (code == 0) {
        code = choose_nodes(c, &cli->flag[CLI_NODES], err);
    }
    if (code == 0 && cli->arguments_count > 0 && !cli->flag[CLI_NODES].given &&
            c->nodes_count != DEFAULT_NODES) {
        cmd_notice("using --nodes %u, with which \"%s\" was created", c->nodes_count, c->dir);
    }
    for (unsigned node = 1; code == 0 && node <= c->nodes_count; node++) {
        code = check_not_running(c, node, err);
    }
    if (code == 0) {
        code = choose_ports(c, err);
    }
    if (code == 0) {
        code = write_secrets(c, err);
    }
    for (unsigned node = 1; code == 0 && node <= c->nodes_count; node++) {
        code = write_settings(c, node, err);
    }
    return code;
}

void dev_cluster_ready(struct dev_cluster *c)
{
    if (c->starting_fd >= 0) {
        socket_path_release(c->socket, c->starting_fd);
        c->starting_fd = -1;
    }
}

void dev_cluster_close(struct dev_cluster *c)
{
    dev_cluster_ready(c);
    descriptor_close(&c->dir_fd);
    descriptor_close(&c->ports_fd);
}
