/* A node's configuration: the value of each setting, and where that value came from.
 *
 * conf_init sets the defaults. The settings file, the environment and the flags are then read in
 * that order, and each overrides the earlier sources. Finally, conf_check validates the rules that
 * involve several settings. Every step adds its errors to one report and continues, so that the
 * operator sees all of them at once. An invalid value leaves its setting unchanged.
 *
 *     conf_init(&conf);
 *     conf_read_file(&conf, "weft.ini", &report);
 *     conf_read_env(&conf, environ, &report);
 *     conf_set(&conf, "gossip.interval=250ms", &report);
 *     conf_check(&conf, &report);
 *     if (report.mistakes > 0) ...
 *
 * Names, limits, defaults and help texts are in one table (conf/table.c). Every source accepts the
 * same syntax (conf/text.h). The items of a list are separated by spaces or commas, or are given by
 * repeating the setting. A later source replaces the whole list.
 *
 * This module never resolves host names or inspects the system. The node fills in the settings that
 * are left empty, as described at each field below. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include "base/addr.h"
#include "base/bytes.h"

enum {
    CONF_SETTINGS = 47, /* The number of rows in conf_table. */
    /* Buffer sizes, including the NUL. The first four are small enough to fit on a line of the
     * file. */
    CONF_NAME_BYTES = 129,
    CONF_HOST_BYTES = 181,
    CONF_DIR_BYTES = 181,
    CONF_SOCKET_BYTES = 108, /* Linux's limit on the path of a Unix socket. */
    CONF_FILE_BYTES = 1024, /* The path of the settings file. */
    CONF_SEEDS_MAX = 64,
    CONF_PEERS_MAX = 256,
    CONF_ITEMS_MAX = CONF_PEERS_MAX, /* The capacity of a struct conf_list. */
    /* Each setting has one line, and a list has at most one more for each of its items. */
    CONF_OVERRIDES_MAX = CONF_SETTINGS + CONF_SEEDS_MAX + CONF_PEERS_MAX,
    CONF_OVERRIDE_BYTES = CONF_FILE_BYTES + 256, /* The text from conf_override_text. */
    CONF_WARNING_BYTES = 512, /* The text from conf_memory_warning. */
    CONF_TOKEN_MIN = 16,
    CONF_TOKEN_BYTES = 257, /* The longest HTTP token, including its NUL. */
};

enum conf_source {
    CONF_DEFAULT,
    CONF_FILE,
    CONF_ENV,
    CONF_ENV_FILE, /* The value came from a file named by WEFT_…_FILE. */
    CONF_FLAG,
};

struct conf_origin {
    enum conf_source source;
    unsigned line; /* The line in the settings file, starting at 1, or 0 for any other source. */
};

/* An item of a list, which is either a seed or a peer. A seed is a `host:port` through which to
 * join the cluster; its host is a name or an IP address, stored without brackets. A peer is the
 * fixed address of another node, written `id@address`. */
struct conf_item {
    unsigned line; /* The line in the settings file, or 0 for any other source. */
    char host[CONF_HOST_BYTES]; /* `host` and `port` are used by a seed. */
    uint16_t port;
    uint64_t id; /* `id` and `addr` are used by a peer. */
    struct addr addr;
};

/* A line of the settings file that has no effect, because a variable has replaced its value. */
struct conf_override {
    unsigned setting; /* The index in conf_table. */
    unsigned line;
    enum conf_source source; /* CONF_ENV or CONF_ENV_FILE. */
};

struct conf_list {
    struct conf_item items[CONF_ITEMS_MAX];
    size_t count;
};

/* The address of a server that a node can do without. */
struct conf_listen {
    struct addr addr; /* ADDR_NONE disables the server. */
    bool is_auto; /* `addr` is the usual address, and is used only if it is free. */
};

enum conf_yesno {
    CONF_NO,
    CONF_YES,
};

enum conf_protocol {
    CONF_PROTOCOL_V0,
    CONF_PROTOCOL_V1,
    CONF_PROTOCOL_AUTO, /* Use V1 for peers that are known to support it, and V0 for the others. */
};

enum log_level {
    LOG_DEBUG,
    LOG_INFO,
    LOG_WARN,
    LOG_ERROR,
};

enum conf_log_format {
    CONF_LOG_AUTO, /* Use text on a terminal, and JSON otherwise. */
    CONF_LOG_TEXT,
    CONF_LOG_JSON,
};

struct conf {
    struct {
        /* If 0, the id is read from data_dir, generated at random, or derived from the name. */
        uint64_t id;
        char name[CONF_NAME_BYTES]; /* If empty, the host name is used. */
        char zone[CONF_NAME_BYTES]; /* If empty, the node has no zone. */
        char data_dir[CONF_DIR_BYTES]; /* If empty, the node keeps its state only in memory. */
        char socket[CONF_SOCKET_BYTES]; /* If empty, the user's default path is used. */
        char socket_group[CONF_NAME_BYTES]; /* A group's name or number, or empty for none. */
        uint64_t stop_timeout_ms;
    } node;
    struct {
        char name[CONF_NAME_BYTES];
        struct conf_list seed;
        enum conf_yesno is_new;
    } cluster;
    struct {
        struct addr bind;
        /* If the port is 0, the bound port is used. ADDR_NONE lets the node choose the address. */
        struct addr advertise;
        enum conf_protocol protocol; /* The protocol version of the Syns that this node sends. */
        uint64_t interval_ms;
        uint64_t fanout;
        double phi;
        uint64_t min_mean_ms; /* If 0, conf_check sets it to `interval_ms`. */
        uint64_t dead_grace_ms;
        uint64_t tombstone_grace_ms;
        uint64_t members_max;
    } gossip;
    struct {
        uint64_t max_value_bytes;
        uint64_t max_node_state_bytes;
        uint64_t max_remote_bytes;
    } kv;
    struct {
        char key_file[CONF_DIR_BYTES];
        /* The text of a key file, which a program has passed to its embedded node, or NULL. It is
         * no setting, so that nothing can print it, and is borrowed until the node has started. */
        const char *key;
        enum conf_yesno insecure;
        enum conf_yesno aegis;
    } security;
    struct {
        struct addr bind;
        /* If the port is 0, the bound port is used. ADDR_NONE lets the node choose the address. */
        struct addr advertise;
        struct conf_list peer;
        uint64_t vnodes;
        uint64_t max_frame_bytes;
        uint64_t window_bytes; /* 0 lets the window follow the network. */
        enum conf_yesno shared_memory;
        uint64_t memory_budget_bytes;
        uint64_t connect_timeout_ms;
        uint64_t peer_timeout_ms;
        uint64_t reconnect_min_ms;
        uint64_t reconnect_max_ms;
    } shuffle;
    struct {
        uint64_t interval_ms; /* If 0, checkpoints are taken only on request. */
        uint64_t align_timeout_ms;
        uint64_t patience;
        uint64_t expect;
        uint64_t voters_max;
    } checkpoint;
    struct {
        struct conf_listen bind;
        char token_file[CONF_DIR_BYTES]; /* If empty, no token is accepted. */
    } admin;
    struct {
        enum log_level level;
        enum conf_log_format format;
    } log;

    struct conf_origin origins[CONF_SETTINGS]; /* Indexed like conf_table. */
    char file[CONF_FILE_BYTES]; /* The path of the file that was read, or empty. */
    bool is_embedded; /* conf_set gets the settings of a program, so errors must name no flag. */
    struct conf_override overrides[CONF_OVERRIDES_MAX];
    size_t overrides_count;
};

/* The configuration errors found so far, in order. Each is one line that gives the origin, the
 * setting, the rejected value and what is allowed. */
struct conf_report { /* A zeroed struct is an empty report. */
    char *text; /* The messages, each terminated by '\n', or NULL if there are none. */
    size_t size; /* The length of `text`, excluding its NUL. */
    size_t mistakes; /* The number of messages. */
};

void conf_report_close(struct conf_report *report);

/* Adds one error. `format` must not contain a line feed. */
void conf_report_add(struct conf_report *report, const char *format, ...)
        __attribute__((format(printf, 2, 3)));

/* Returns all lines, or "" if there are none. The text is valid until the report changes. */
const char *conf_report_text(const struct conf_report *report);

/* Sets the defaults. */
void conf_init(struct conf *conf);

/* Reads an INI file (conf/ini.h), and keeps its path in `conf->file`. */
void conf_read_file(struct conf *conf, const char *path, struct conf_report *report);

/* Reads the text of a settings file whose path is in `conf->file`. */
void conf_read_text(struct conf *conf, struct bytes text, struct conf_report *report);

/* Reads the variables WEFT_<SECTION>_<KEY> from a NULL-terminated list of `NAME=value` strings.
 * WEFT_<SECTION>_<KEY>_FILE names a file that contains the value. WEFT_CONFIG is ignored, as are
 * the variables that Kubernetes defines for a Service named weft. An unknown variable is an error
 * only if its name resembles a setting. */
void conf_read_env(struct conf *conf, char *const variables[], struct conf_report *report);

/* True if `variable`, given as `NAME=value`, selects the settings file, or if conf_read_env would
 * use it or report it as an error. */
bool conf_env_has_effect(const char *variable);

/* Returns true if traffic is encrypted. */
static inline bool conf_has_key(const struct conf *conf)
{
    return conf->security.key != NULL || conf->security.key_file[0] != '\0';
}

/* Returns the path of the settings file that $WEFT_CONFIG names, or NULL. */
const char *conf_env_file(char *const variables[], char *path, size_t size);

/* Unless they are set, takes the files of the key and the token from systemd's credentials. */
void conf_use_credentials(struct conf *conf, char *const variables[]);

/* Prints a warning for each unknown WEFT_ variable that conf_read_env ignores. */
void conf_env_warn(char *const variables[], FILE *out);

/* Writes the warning about `conf->overrides[i]`, which names the line and the variable. Returns
 * `text`. */
const char *conf_override_text(
        const struct conf *conf, size_t i, char text[static CONF_OVERRIDE_BYTES]);

/* Applies one flag of the form `section.key=value`. If a scalar is set repeatedly, the last value
 * wins. For a list, each flag appends, and an empty value clears the list. */
void conf_set(struct conf *conf, const char *assignment, struct conf_report *report);

/* Validates the rules that involve several settings: related limits must be in the right order,
 * addresses must be reachable by other nodes, and a port may be open to the network only with a
 * cluster key or `security.insecure`. Also fills in derived values. Call this after reading all
 * sources. */
void conf_check(struct conf *conf, struct conf_report *report);

/* Returns true and writes a warning if the settings let the node use more than `limit_bytes` of
 * memory. The warning recommends values that fit, and that conf_check accepts together. Below
 * `hard_limit_bytes`, the system only throttles the node. */
bool conf_memory_warning(const struct conf *conf, uint64_t limit_bytes, uint64_t hard_limit_bytes,
        char text[static CONF_WARNING_BYTES]);

/* Prints the settings in force as a valid INI file, with the origin of each in a
 * comment above it. */
void conf_show(const struct conf *conf, FILE *out);
