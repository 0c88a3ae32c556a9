#include "conf/table.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "base/edit.h"
#include "conf/text.h"

enum {
    KIB = 1 << 10,
    MIB = 1 << 20,
    SECOND = 1000,
    MINUTE = 60 * SECOND,
    HOUR = 60 * MINUTE,
};

#define GIB (UINT64_C(1) << 30)
#define AT(field) offsetof(struct conf, field)

/* clang-format off */
const struct conf_setting conf_table[CONF_SETTINGS] = {
    {"node", "id", CONF_ID, AT(node.id), 1, UINT64_MAX, "", "7",
     "The id of this node, unique in the cluster. Empty: the id in data_dir, or a random one if there is none yet; without data_dir, an id derived from the name."},
    {"node", "name", CONF_TEXT, AT(node.name), 0, CONF_NAME_BYTES - 1, "", "alpha",
     "A name for people to read. Empty: the host name."},
    {"node", "data_dir", CONF_PATH, AT(node.data_dir), 0, CONF_DIR_BYTES - 1, "", "/var/lib/weft",
     "The directory where the node keeps its id, its generation and the outcomes of the latest checkpoints. Empty: it keeps them in memory only."},
    {"node", "socket", CONF_PATH, AT(node.socket), 0, CONF_SOCKET_BYTES - 1, "", "/run/weft/weft.sock",
     "The path of the local socket, through which programs reach this node. Empty: /run/weft/weft.sock for root; for other users weft.sock in XDG_RUNTIME_DIR or in /tmp/weft-UID."},
    {"node", "socket_group", CONF_TEXT, AT(node.socket_group), 0, CONF_NAME_BYTES - 1, "", "loom",
     "A group, by name or number, whose programs may use the local socket too. The node's user must be root or in that group. Empty: only root and the node's user may use the socket."},

    {"cluster", "name", CONF_TEXT, AT(cluster.name), 1, CONF_NAME_BYTES - 1, "default", "",
     "The name of the cluster. Nodes with different cluster names do not communicate."},
    {"cluster", "seed", CONF_SEEDS, AT(cluster.seed), 0, CONF_SEEDS_MAX, "", "other-host:7741",
     "The gossip address (host:port) of a node to join the cluster through. This node's own address may be in the list. Host names are looked up again while the node runs."},

    {"gossip", "bind", CONF_BIND, AT(gossip.bind), 0, 0, "127.0.0.1:7741", "",
     "The UDP address for gossip. If this host does not have the address yet, the node waits up to 10 s for it."},
    {"gossip", "advertise", CONF_ADVERTISE, AT(gossip.advertise), 0, 0, "auto", "",
     "The gossip address that other nodes use. Without a port, it gets the bound port. auto: the bind address, or an address of this host if bind is 0.0.0.0 or [::]. With auto, the node changes to a better address when one appears, and joins again if other nodes know the old one."},
    {"gossip", "protocol", CONF_PROTOCOL, AT(gossip.protocol), 0, 0, "auto", "",
     "The protocol version in which this node opens an exchange. auto: v1 for peers that are known to read it, otherwise v0. v0: for all peers; every chitchat reads it. v1: for all peers (chitchat 0.12 or later). A peer that leaves three v1 messages unanswered gets v0 for 10 minutes."},
    {"gossip", "interval", CONF_DURATION, AT(gossip.interval_ms), 50, MINUTE, "500ms", "",
     "The time between two rounds of gossip."},
    {"gossip", "fanout", CONF_COUNT, AT(gossip.fanout), 1, 16, "3", "",
     "The number of members that each round contacts."},
    {"gossip", "phi", CONF_RATIO, AT(gossip.phi), 1, 100, "8.0", "",
     "The threshold of the failure detector. A member is declared dead when it has been silent for this many times its mean heartbeat interval."},
    {"gossip", "min_mean", CONF_DURATION, AT(gossip.min_mean_ms), 1, HOUR, "", "500ms",
     "The lower bound of the mean heartbeat interval, so that frequent heartbeats do not make the failure detector hasty. Empty: the value of interval."},
    {"gossip", "dead_grace", CONF_DURATION, AT(gossip.dead_grace_ms), SECOND, 168 * HOUR, "15m", "",
     "How long a dead member and its keys are kept."},
    {"gossip", "tombstone_grace", CONF_DURATION, AT(gossip.tombstone_grace_ms), SECOND, 168 * HOUR, "15m", "",
     "How long the tombstone of a deleted key is kept."},
    {"gossip", "members_max", CONF_COUNT, AT(gossip.members_max), 2, 65535, "4096", "",
     "The number of members that this node keeps, dead ones included. Further members are rejected and counted."},

    {"kv", "max_value", CONF_SIZE, AT(kv.max_value_bytes), KIB, 32 * KIB, "8KiB", "",
     "The largest value of a key that this node writes."},
    {"kv", "max_node_state", CONF_SIZE, AT(kv.max_node_state_bytes), 64 * KIB, 64 * MIB, "1MiB", "",
     "The size limit for all keys of this node together. Keys that the node itself needs are always accepted."},
    {"kv", "max_remote", CONF_SIZE, AT(kv.max_remote_bytes), MIB, 64 * GIB, "64MiB", "",
     "The size limit for the keys of all other nodes together."},

    {"security", "key_file", CONF_PATH, AT(security.key_file), 0, CONF_DIR_BYTES - 1, "", "/etc/weft/weft.key",
     "The file with the cluster's key, which weft keys gen writes; the same on every node. With a key, everything between nodes is authenticated and encrypted. Keys that were changed while the node ran are in data_dir, and count instead."},
    {"security", "insecure", CONF_YESNO, AT(security.insecure), 0, 0, "no", "",
     "Without a key: allows ports that are open to the network, where anyone can join and read. With a key: also speaks plain text to peers that have none, as while a cluster moves to encryption, and to chitchat and LaminarDB."},

    {"shuffle", "bind", CONF_BIND, AT(shuffle.bind), 0, 0, "127.0.0.1:7742", "",
     "The TCP address for connections from other nodes. The node waits for it as for gossip.bind."},
    {"shuffle", "advertise", CONF_ADVERTISE, AT(shuffle.advertise), 0, 0, "auto", "",
     "The shuffle address that other nodes use. Without a port, it gets the bound port."},
    {"shuffle", "peer", CONF_PEERS, AT(shuffle.peer), 0, CONF_PEERS_MAX, "", "42@10.0.0.2:7742",
     "The fixed address of a node (id@address). The node tries it before the one that gossip reports, and never removes it."},
    {"shuffle", "vnodes", CONF_COUNT, AT(shuffle.vnodes), 1, 65535, "256", "",
     "The number of vnodes, the parts into which keys are divided. It must be the same on every node."},
    {"shuffle", "max_frame", CONF_SIZE, AT(shuffle.max_frame_bytes), MIB, GIB, "64MiB", "",
     "The largest payload of one LaminarDB frame."},
    {"shuffle", "window", CONF_SIZE, AT(shuffle.window_bytes), 256 * KIB, GIB, "2MiB", "",
     "The most data that one stream may have in flight to a sink that does not accept it."},
    {"shuffle", "memory_budget", CONF_SIZE, AT(shuffle.memory_budget_bytes), 17 * MIB, 1024 * GIB, "128MiB", "",
     "The memory for the data of all connections together; at least max_frame + 16MiB. Each stream to a sink of this node reserves 0.6MiB of it or more, and one record may have an eighth of it."},
    {"shuffle", "connect_timeout", CONF_DURATION, AT(shuffle.connect_timeout_ms), 100, 5 * MINUTE, "3s", "",
     "The time limit for a connect, for a handshake, and for a missing address to become known."},
    {"shuffle", "peer_timeout", CONF_DURATION, AT(shuffle.peer_timeout_ms), 3 * SECOND, HOUR, "30s", "",
     "A connection that makes no progress for this time is closed as lost."},
    {"shuffle", "reconnect_min", CONF_DURATION, AT(shuffle.reconnect_min_ms), 10, HOUR, "100ms", "",
     "The delay after the first failed connect. It doubles with each further failure."},
    {"shuffle", "reconnect_max", CONF_DURATION, AT(shuffle.reconnect_max_ms), 10, HOUR, "10s", "",
     "The longest delay between two connects."},

    {"checkpoint", "interval", CONF_INTERVAL, AT(checkpoint.interval_ms), 50, 24 * HOUR, "0", "",
     "The time from the start of one checkpoint to the start of the next. The leader's value counts. 0: checkpoints start only when weft barrier requests one, or when a new sink needs its share of the keys."},
    {"checkpoint", "align_timeout", CONF_DURATION, AT(checkpoint.align_timeout_ms), 100, 10 * MINUTE, "8s", "",
     "The time limit of a checkpoint. When it has passed, the checkpoint is aborted, and the reason names the members that it waited for."},
    {"checkpoint", "patience", CONF_COUNT, AT(checkpoint.patience), 0, 1000, "2", "",
     "The number of consecutive failures that one member may cause. After that many the leader suspends the member: checkpoints exclude it until it is readmitted. 0: never."},
    {"checkpoint", "expect", CONF_COUNT, AT(checkpoint.expect), 0, 4096, "0", "",
     "The expected number of members. If half of them or fewer are present, no checkpoint is committed. 0: any number may commit one."},

    {"admin", "bind", CONF_LISTEN, AT(admin.bind), 0, 0, "127.0.0.1:7743", "",
     "The TCP address of the admin HTTP server, with health, metrics and JSON. Empty: no server. Without this setting the node does without the server if the port is taken, as by another node on this host."},
    {"admin", "token_file", CONF_PATH, AT(admin.token_file), 0, CONF_DIR_BYTES - 1, "", "/etc/weft/admin.token",
     "The file with the token that HTTP requests have to send as \"Authorization: Bearer TOKEN\", from 16 to 256 letters, digits and signs. Data and changes need it. Empty: changes are refused, and data are for this host only."},

    {"log", "level", CONF_LEVEL, AT(log.level), 0, 0, "info", "",
     "The lowest level that is logged."},
    {"log", "format", CONF_FORMAT, AT(log.format), 0, 0, "auto", "",
     "The format of log lines. auto: text on a terminal, otherwise json."},
};
/* clang-format on */

bool conf_is_list(const struct conf_setting *setting)
{
    return setting->type == CONF_SEEDS || setting->type == CONF_PEERS;
}

bool conf_is_text(const struct conf_setting *setting)
{
    return setting->type == CONF_TEXT || setting->type == CONF_PATH;
}

bool conf_may_be_empty(const struct conf_setting *setting)
{
    return setting->initial[0] == '\0' || setting->type == CONF_LISTEN;
}

bool conf_is_named(const char *name, const char *known)
{
    return edit_is_same(conf_text_trim(bytes_text(name)), bytes_text(known));
}

const struct conf_setting *conf_find(const char *section, const char *key)
{
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        if (conf_is_named(section, conf_table[i].section) &&
                (key == NULL || conf_is_named(key, conf_table[i].key))) {
            return &conf_table[i];
        }
    }
    return NULL;
}

const char *conf_variable(const struct conf_setting *setting,
        char name[static CONF_VARIABLE_BYTES])
{
    int size = snprintf(name, CONF_VARIABLE_BYTES, "WEFT_%s_%s",
            setting->section, setting->key);

    assert(size > 0 && size < CONF_VARIABLE_BYTES);
    for (char *c = name; *c != '\0'; c++) {
        *c = *c >= 'a' && *c <= 'z' ? (char)(*c - 'a' + 'A') : *c;
    }
    return name;
}

/* --- suggestions --- */

enum {
    PREFIX = 5, /* WEFT_ */
    VARIABLES = 2 * CONF_SETTINGS + 1, /* with _FILE and without; WEFT_CONFIG */
};

/* `nearest` NULL: none is near. */
static const char *hint_name(const char *before, const char *nearest,
        const char *behind, char hint[static CONF_HINT_BYTES])
{
    if (nearest == NULL) {
        (void)snprintf(hint, CONF_HINT_BYTES, "; weft(1) lists them all");
    } else {
        (void)snprintf(hint, CONF_HINT_BYTES, "; the nearest is %s%s%s", before,
                nearest, behind);
    }
    return hint;
}

const char *conf_hint_section(
        const char *name, char hint[static CONF_HINT_BYTES])
{
    const char *names[CONF_SETTINGS];
    size_t count = 0;

    if (conf_is_named(name, "scenario")) {
        (void)snprintf(
                hint, CONF_HINT_BYTES, "; a scenario is a file for weft sim");
        return hint;
    }
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        if (i == 0 || strcmp(conf_table[i].section, names[count - 1]) != 0) {
            names[count++] = conf_table[i].section;
        }
    }
    return hint_name("[", edit_nearest(name, names, count), "]", hint);
}

/* The only setting with this key, or NULL: `seed`. */
static const struct conf_setting *find_key(const char *key)
{
    const struct conf_setting *found = NULL;

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        if (conf_is_named(key, conf_table[i].key)) {
            if (found != NULL) {
                return NULL;
            }
            found = &conf_table[i];
        }
    }
    return found;
}

const char *conf_hint_setting(
        const char *section, const char *key, char hint[static CONF_HINT_BYTES])
{
    const struct conf_setting *only = find_key(key);
    char texts[CONF_SETTINGS][CONF_VARIABLE_BYTES];
    const char *names[CONF_SETTINGS];
    char name[CONF_VARIABLE_BYTES];

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        (void)snprintf(texts[i], sizeof(texts[i]), "%s.%s",
                conf_table[i].section, conf_table[i].key);
        names[i] = texts[i];
    }
    (void)snprintf(name, sizeof(name), "%s.%s", section, key);
    return hint_name("",
            only != NULL ? names[only - conf_table]
                         : edit_nearest(name, names, CONF_SETTINGS),
            "", hint);
}

/* The names of all variables, without their prefix. */
struct variables {
    char texts[VARIABLES][CONF_VARIABLE_BYTES];
    const char *names[VARIABLES];
};

static void list_variables(struct variables *v)
{
    (void)strcpy(v->texts[0], "WEFT_CONFIG");
    v->names[0] = v->texts[0] + PREFIX;
    for (size_t i = 1; i < VARIABLES; i++) {
        (void)conf_variable(&conf_table[(i - 1) / 2], v->texts[i]);
        (void)strcat(v->texts[i], i % 2 == 0 ? "_FILE" : "");
        v->names[i] = v->texts[i] + PREFIX;
    }
}

/* Each name is compared separately, because a typo may be equally near to several. */
bool conf_resembles_variable(const char *name)
{
    struct variables v;

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        if (conf_is_named(name + PREFIX, conf_table[i].key)) {
            return true;
        }
    }
    list_variables(&v);
    for (size_t i = 0; i < VARIABLES; i++) {
        if (edit_nearest(name + PREFIX, &v.names[i], 1) != NULL) {
            return true;
        }
    }
    return false;
}

const char *conf_hint_variable(
        const char *name, char hint[static CONF_HINT_BYTES])
{
    const struct conf_setting *only = find_key(name + PREFIX);
    struct variables v;
    const char *nearest;

    list_variables(&v);
    nearest = edit_nearest(name + PREFIX, v.names, VARIABLES);
    if (nearest == NULL && only != NULL) {
        nearest = conf_variable(only, v.texts[0]) + PREFIX;
    }
    return hint_name("WEFT_", nearest, "", hint);
}
