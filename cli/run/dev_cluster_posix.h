/* The directory and the configuration of the local cluster that `weft dev` runs.
 *
 *   DIR/I.ini   settings of node I, written again at each start
 *   DIR/I/      data directory of node I
 *   DIR/I.log   log of node I
 *   DIR/I.pid   process id of node I, while it runs
 *
 * If the system does not tell who owns a socket, each start also writes a cluster key to
 * DIR/dev.key, and the console's token to DIR/dev.token.
 *
 * Node 1 listens on the user's default socket, and node I on that path with ".I"
 * appended. The sockets are not in DIR, because their paths are limited to 107 bytes.
 *
 * The number of nodes is fixed when DIR is created, because a smaller cluster might lack the
 * majority of the stored voters. */
#pragma once

#include <limits.h>
#include <sys/types.h>

#include "api/socket_path_posix.h"
#include "cli/common/cli.h"

enum {
    DEV_PATH_BYTES = PATH_MAX + 32, /* Room for a directory and one of our file names. */
};

struct dev_cluster {
    const char *dir; /* The directory as the user wrote it. */
    char sized_dir[sizeof("weft-dev-4294967295")]; /* `dir` may point to this name. */
    char absolute_dir[PATH_MAX];
    int dir_fd; /* It is locked, so that only one `weft dev` uses the directory. */
    int starting_fd; /* Makes other commands wait (see socket_path_hold), or -1 once ready. */
    int ports_fd; /* Reserves the range of ports against other clusters. */
    unsigned nodes_count;
    unsigned first_port;
    unsigned console_port; /* The port of the console of node 1. */
    bool has_key;
    bool has_token;
    char name[CONF_NAME_BYTES];
    char socket[SOCKET_PATH_BYTES]; /* The socket of node 1. */
};

/* Creates or reuses the directory, chooses free ports and writes the settings. Other
 * commands wait from now until dev_cluster_ready. Call dev_cluster_close even after a
 * failure. */
int dev_cluster_open(struct dev_cluster *c, const struct cli *cli, struct error *err);
void dev_cluster_ready(struct dev_cluster *c);
void dev_cluster_close(struct dev_cluster *c);

/* Nodes are numbered from 1. These functions return `path`, which for a file is DIR/I
 * followed by `suffix`. */
const char *dev_cluster_file(const struct dev_cluster *c, unsigned node, const char *suffix,
        char path[static DEV_PATH_BYTES]);
const char *dev_cluster_socket(
        const struct dev_cluster *c, unsigned node, char path[static DEV_PATH_BYTES]);

/* Replaces a file atomically, so that a concurrent command never reads a part of it. */
int dev_cluster_write(const char *path, const char *text, mode_t mode, struct error *err);

/* Returns the process that runs this node, whoever started it, or 0 if there is none. */
pid_t dev_cluster_pid(const struct dev_cluster *c, unsigned node);
