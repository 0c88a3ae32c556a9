#include "conf/table.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "base/edit_distance.h"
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
     "The id of this node, which must be unique in the cluster. If it is empty, the node uses the id stored in data_dir, or generates a random one at its first start. Without data_dir, the id is derived from the node's name."},
    {"node", "name", CONF_TEXT, AT(node.name), 0, CONF_NAME_BYTES - 1, "", "alpha",
     "A name for this node, which commands accept in place of its id if it is unique. If it is empty, the host name is used."},
    {"node", "zone", CONF_TEXT, AT(node.zone), 0, CONF_NAME_BYTES - 1, "", "eu-west-1a",
     "A name for the machines that can fail together with this one, such as an availability zone or a rack. The voters are spread evenly over the zones, so that exactly-once commits survive the loss of one of three zones. All nodes without a zone count as one zone."},
    {"node", "data_dir", CONF_PATH, AT(node.data_dir), 0, CONF_DIR_BYTES - 1, "", "/var/lib/weft",
     "The directory in which the node stores its identity, the results of commits and checkpoints, KV entries set with --keep, and changed cluster keys. Exactly-once delivery requires it on every node with a source or sink. If it is empty, nothing survives a restart."},
    {"node", "socket", CONF_PATH, AT(node.socket), 0, CONF_SOCKET_BYTES - 1, "", "/run/weft/weft.sock",
     "The path of the Unix socket through which commands and client libraries connect to this node. If it is empty, root uses /run/weft/weft.sock. Other users get weft.sock in XDG_RUNTIME_DIR, or in /tmp/weft-UID if that variable is not set."},
    {"node", "socket_group", CONF_TEXT, AT(node.socket_group), 0, CONF_NAME_BYTES - 1, "", "loom",
     "The name or number of a Unix group whose users may also connect to the socket. The node must run as root or as a member of this group. If it is empty, only root and the node's user can connect."},

    {"cluster", "name", CONF_TEXT, AT(cluster.name), 1, CONF_NAME_BYTES - 1, "default", "",
     "The name of the cluster. Nodes with different cluster names do not communicate."},
    {"cluster", "seed", CONF_SEEDS, AT(cluster.seed), 0, CONF_SEEDS_MAX, "", "other-host:7741",
     "The gossip address of a node through which to join the cluster. The list may include this node's own address, so all nodes can use the same list. Host names are resolved again while the node runs."},
    {"cluster", "new", CONF_YESNO, AT(cluster.is_new), 0, 0, "no", "",
     "Whether you are sure that no node of this cluster has ever committed. With no, a node that knows of no commits listens for other nodes for six gossip intervals before it makes a cluster's first commit. With yes, it skips this wait if it has no seed but itself, or has met checkpoint.expect nodes. Use yes only for clusters that you throw away, such as in tests: a node that is later replaced with an empty data_dir could commit finished jobs again."},

    {"gossip", "bind", CONF_BIND, AT(gossip.bind), 0, 0, "127.0.0.1:7741", "",
     "The UDP address on which the node listens for gossip, the protocol by which nodes discover and monitor each other. If this machine does not have the address yet, the node waits up to 10 seconds for it."},
    {"gossip", "advertise", CONF_ADVERTISE, AT(gossip.advertise), 0, 0, "auto", "",
     "The gossip address at which other nodes should contact this node. If it has no port, the port of bind is used. The value auto selects the bind address, or one of this machine's addresses if bind is 0.0.0.0 or [::]. In that case the node also switches to a better address when one appears, and rejoins the cluster if necessary."},
    {"gossip", "protocol", CONF_PROTOCOL, AT(gossip.protocol), 0, 0, "auto", "",
     "The gossip protocol version in which this node starts an exchange. Every version of chitchat understands v0, and chitchat 0.12 or later understands v1. The value auto uses v1 with nodes that are known to understand it, and v0 with all others. If another node does not answer three v1 messages, this node uses v0 with it for 10 minutes, unless the other node is a running Weft node."},
    {"gossip", "interval", CONF_DURATION, AT(gossip.interval_ms), 50, MINUTE, "500ms", "",
     "The time between two rounds of gossip. A shorter interval spreads changes and detects failures sooner, but causes more traffic."},
    {"gossip", "fanout", CONF_COUNT, AT(gossip.fanout), 1, 16, "3", "",
     "The number of other nodes that this node contacts in each round of gossip."},
    {"gossip", "phi", CONF_RATIO, AT(gossip.phi), 1, 100, "8.0", "",
     "The threshold of the failure detector. A node is declared dead when it has been silent for this many times the mean interval between its heartbeats."},
    {"gossip", "min_mean", CONF_DURATION, AT(gossip.min_mean_ms), 1, HOUR, "", "500ms",
     "The smallest mean heartbeat interval that the failure detector assumes. It prevents a node whose heartbeats arrive very often from being declared dead after a short pause. If it is empty, the value of interval is used."},
    {"gossip", "dead_grace", CONF_DURATION, AT(gossip.dead_grace_ms), SECOND, 168 * HOUR, "15m", "",
     "How long this node remembers a dead node and its KV entries."},
    {"gossip", "tombstone_grace", CONF_DURATION, AT(gossip.tombstone_grace_ms), SECOND, 168 * HOUR, "15m", "",
     "How long the node remembers that a KV entry was deleted, so that other nodes can learn of the deletion. Entries set with --ttl also expire after this time."},
    {"gossip", "members_max", CONF_COUNT, AT(gossip.members_max), 2, 65535, "4096", "",
     "The maximum number of nodes that this node tracks, including dead ones. Additional nodes are rejected and counted."},

    {"kv", "max_value", CONF_SIZE, AT(kv.max_value_bytes), KIB, 32 * KIB, "8KiB", "",
     "The maximum size of the value of a KV entry that this node writes."},
    {"kv", "max_node_state", CONF_SIZE, AT(kv.max_node_state_bytes), 64 * KIB, 64 * MIB, "1MiB", "",
     "The maximum total size of this node's KV entries. Entries that Weft itself needs are always accepted."},
    {"kv", "max_remote", CONF_SIZE, AT(kv.max_remote_bytes), MIB, 64 * GIB, "64MiB", "",
     "The maximum total size of the KV entries that this node holds for all other nodes."},

    {"security", "key_file", CONF_PATH, AT(security.key_file), 0, CONF_DIR_BYTES - 1, "", "/etc/weft/weft.key",
     "The file that contains the cluster key, which must be the same on every node. Create it with weft keys gen. With a cluster key, all traffic between nodes is authenticated and encrypted. If you change the cluster keys while the cluster runs, each node stores them in data_dir and uses those instead of this file."},
    {"security", "insecure", CONF_YESNO, AT(security.insecure), 0, 0, "no", "",
     "Whether to allow unencrypted traffic on the network. Without a cluster key, yes lets the node listen on addresses other than loopback, where anyone who can reach it can join the cluster and read its data. With a cluster key, yes lets the node also communicate with nodes that have none, such as chitchat, LaminarDB, or Weft nodes that have not been switched to encryption yet."},
    {"security", "aegis", CONF_YESNO, AT(security.aegis), 0, 0, "yes", "",
     "Whether encrypted TCP connections may use the faster cipher AEGIS-128L instead of ChaCha20-Poly1305. Both nodes must allow it, and need libsodium 1.0.19 or later and a processor with AES instructions."},

    {"shuffle", "bind", CONF_BIND, AT(shuffle.bind), 0, 0, "127.0.0.1:7742", "",
     "The TCP address on which the node exchanges records with other nodes. Outgoing connections also leave from this address if possible. If this machine does not have the address yet, the node waits up to 10 seconds for it."},
    {"shuffle", "advertise", CONF_ADVERTISE, AT(shuffle.advertise), 0, 0, "auto", "",
     "The TCP address at which other nodes should connect to this node. If it has no port, the port of bind is used. The value auto selects the bind address, or the advertised gossip host if bind is 0.0.0.0 or [::]."},
    {"shuffle", "peer", CONF_PEERS, AT(shuffle.peer), 0, CONF_PEERS_MAX, "", "42@10.0.0.2:7742",
     "A fixed TCP address for another node. This node tries it before the address that it learns by gossip, and never forgets it."},
    {"shuffle", "vnodes", CONF_COUNT, AT(shuffle.vnodes), 1, 65535, "256", "",
     "The number of buckets (vnodes) into which the keys of records are hashed. It must be the same on every node."},
    {"shuffle", "max_frame", CONF_SIZE, AT(shuffle.max_frame_bytes), MIB, GIB, "64MiB", "",
     "The maximum payload size of one LaminarDB frame. It also limits the size of a record."},
    {"shuffle", "window", CONF_SIZE, AT(shuffle.window_bytes), 256 * KIB, GIB, "2MiB", "",
     "The maximum amount of data that can be in transit from one source to one sink. If the sink stops reading, the source waits at this limit. A peer that receives quickly may be sent three large records at once, even if they exceed it."},
    {"shuffle", "memory_budget", CONF_SIZE, AT(shuffle.memory_budget_bytes), 17 * MIB, 1024 * GIB, "128MiB", "",
     "The total memory for records in transit. It must be at least max_frame plus 16MiB. Each stream from a source to a sink on this node reserves at least 0.6MiB while it is busy, and a single record can use at most an eighth of the budget."},
    {"shuffle", "shared_memory", CONF_YESNO, AT(shuffle.shared_memory), 0, 0, "yes", "",
     "Whether busy peers exchange their messages with this node through shared memory, which needs less processor time than the local socket. That memory counts towards memory_budget, and takes at most a quarter of it."},
    {"shuffle", "connect_timeout", CONF_DURATION, AT(shuffle.connect_timeout_ms), 100, 5 * MINUTE, "3s", "",
     "The time limit for each step of connecting to another node: learning its address, opening the connection, and completing the handshake."},
    {"shuffle", "peer_timeout", CONF_DURATION, AT(shuffle.peer_timeout_ms), 3 * SECOND, HOUR, "30s", "",
     "A connection to another node is considered lost if it makes no progress for this long."},
    {"shuffle", "reconnect_min", CONF_DURATION, AT(shuffle.reconnect_min_ms), 10, HOUR, "100ms", "",
     "The delay before the node retries a failed connection attempt. The delay doubles after each further failure."},
    {"shuffle", "reconnect_max", CONF_DURATION, AT(shuffle.reconnect_max_ms), 10, HOUR, "10s", "",
     "The maximum delay between two connection attempts. While records wait for the connection, the delay stops growing at one second."},
    {"shuffle", "destination_timeout", CONF_INTERVAL, AT(shuffle.destination_timeout_ms), 10 * SECOND, 24 * HOUR, "0", "",
     "How long a stage waits for its stopped PostgreSQL workers before other kinds of sink may receive its records. With 0, it waits until the stage is forgotten or completely unused."},

    {"checkpoint", "interval", CONF_INTERVAL, AT(checkpoint.interval_ms), 50, 24 * HOUR, "0", "",
     "The time from the start of one periodic checkpoint to the start of the next. Only the leader's value is used. With 0, a checkpoint is taken only when weft barrier requests one, or when a new sink needs its share of the keys. Exactly-once commits happen regardless of this setting."},
    {"checkpoint", "align_timeout", CONF_DURATION, AT(checkpoint.align_timeout_ms), 100, 10 * MINUTE, "8s", "",
     "The time limit for a checkpoint. A checkpoint that takes longer is aborted, and its result names the nodes that it was waiting for."},
    {"checkpoint", "patience", CONF_COUNT, AT(checkpoint.patience), 0, 1000, "2", "",
     "If this many consecutive checkpoints fail because of the same node, the leader suspends that node. Later checkpoints run without it until the leader readmits it. With 0, nodes are never suspended."},
    {"checkpoint", "expect", CONF_COUNT, AT(checkpoint.expect), 0, 4096, "0", "",
     "The number of nodes in the cluster. A checkpoint requires more than half of this number, and so does the first exactly-once commit of a new cluster; later commits require a majority of the voters. With 0, nodes that start without a connection to each other may begin to commit separately."},
    {"checkpoint", "voters_max", CONF_COUNT, AT(checkpoint.voters_max), 1, 5, "5", "",
     "The greatest number of nodes that vote on exactly-once commits: 1, 3 or 5. An even number is rounded down. A commit is stored by a majority of the voters, so three survive the loss of one machine, and five the loss of two at once. With 1, the leader decides alone and keeps committing without the others, but commits stop while it is down."},
    {"checkpoint", "partial_jobs", CONF_YESNO, AT(checkpoint.partial_jobs), 0, 0, "no", "",
     "Whether an exactly-once sink on this node may exit with 0 while a source of its job is unfinished. The sink then fails only if it sees the loss of an unnamed source itself."},
    {"checkpoint", "mixed_jobs", CONF_YESNO, AT(checkpoint.mixed_jobs), 0, 0, "no", "",
     "Whether jobs may share a stage. With yes, a sink on this node accepts sources that are not on its list, and runs beside sinks with other lists. A job can then exit with 0 although another job has received its records."},

    {"admin", "bind", CONF_LISTEN, AT(admin.bind), 0, 0, "127.0.0.1:7743", "",
     "The TCP address of the HTTP server that provides the web console, health checks, metrics and the JSON API. An empty value disables the server. If you do not set this and the default port is in use, for example by another node, the node runs without the server."},
    {"admin", "token_file", CONF_PATH, AT(admin.token_file), 0, CONF_DIR_BYTES - 1, "", "/etc/weft/admin.token",
     "The file that contains the token for the HTTP API, which is 16 to 256 letters, digits and punctuation characters. Requests that read or change data must send it as \"Authorization: Bearer TOKEN\". Without a token, changes are refused, and data can be read only from this machine."},

    {"log", "level", CONF_LEVEL, AT(log.level), 0, 0, "info", "",
     "The least severe level of message that is logged. The level debug traces connections, probes, elections and commits, but never records or secrets."},
    {"log", "format", CONF_FORMAT, AT(log.format), 0, 0, "auto", "",
     "The format of the log. The value auto selects text on a terminal, and json otherwise."},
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

const char *conf_variable(const struct conf_setting *setting, char name[static CONF_VARIABLE_BYTES])
{
    int size = snprintf(name, CONF_VARIABLE_BYTES, "WEFT_%s_%s", setting->section, setting->key);

    assert(size > 0 && size < CONF_VARIABLE_BYTES);
    for (char *c = name; *c != '\0'; c++) {
        *c = *c >= 'a' && *c <= 'z' ? (char)(*c - 'a' + 'A') : *c;
    }
    return name;
}

/* --- suggestions --- */

enum {
    PREFIX = 5, /* The length of "WEFT_". */
    VARIABLES = 2 * CONF_SETTINGS + 1, /* Each setting with and without _FILE, plus WEFT_CONFIG. */
};

/* Formats a suggestion, or refers to the manual if `nearest` is NULL. */
static const char *hint_name(const char *before, const char *nearest, const char *after,
        char hint[static CONF_HINT_BYTES])
{
    if (nearest == NULL) {
        (void)snprintf(hint, CONF_HINT_BYTES, "; weft(1) lists them all");
    } else {
        (void)snprintf(hint, CONF_HINT_BYTES, "; the nearest is %s%s%s", before, nearest, after);
    }
    return hint;
}

const char *conf_hint_section(const char *name, char hint[static CONF_HINT_BYTES])
{
    const char *names[CONF_SETTINGS];
    size_t count = 0;

    if (conf_is_named(name, "scenario")) {
        (void)snprintf(hint, CONF_HINT_BYTES, "; a scenario is a file for weft sim");
        return hint;
    }
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        if (i == 0 || strcmp(conf_table[i].section, names[count - 1]) != 0) {
            names[count++] = conf_table[i].section;
        }
    }
    return hint_name("[", edit_nearest(name, names, count), "]", hint);
}

/* Finds a setting by its key alone, such as `seed`. Returns NULL unless exactly one matches. */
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
        (void)snprintf(
                texts[i], sizeof(texts[i]), "%s.%s", conf_table[i].section, conf_table[i].key);
        names[i] = texts[i];
    }
    (void)snprintf(name, sizeof(name), "%s.%s", section, key);
    return hint_name("",
            only != NULL ? names[only - conf_table] : edit_nearest(name, names, CONF_SETTINGS), "",
            hint);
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

const char *conf_hint_variable(const char *name, char hint[static CONF_HINT_BYTES])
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
