#include "conf/table.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "base/edit_distance.h"
#include "base/macros.h"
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
const struct conf_setting conf_table[] = {
    {"node", "id", CONF_COUNT, AT(node.id), 1, UINT64_MAX, "", "7",
     "This node's unique id. By default, it is generated randomly and kept in data_dir. Without data_dir, it is derived from the node's name."},
    {"node", "name", CONF_TEXT, AT(node.name), 0, CONF_NAME_BYTES - 1, "", "alpha",
     "The node's name, by default the host name. Commands accept a unique name in place of an id."},
    {"node", "zone", CONF_TEXT, AT(node.zone), 0, CONF_NAME_BYTES - 1, "", "eu-west-1a",
     "A name for machines that can fail together, such as a rack. Voters are spread evenly over the zones. Nodes without this setting form one zone."},
    {"node", "data_dir", CONF_PATH, AT(node.data_dir), 0, CONF_DIR_BYTES - 1, "", "/var/lib/weft",
     "The directory for the node's identity, commit decisions and other persistent state. Exactly-once delivery requires it on every node with a source or sink. Without it, nothing survives a restart."},
    {"node", "socket", CONF_PATH, AT(node.socket), 0, CONF_SOCKET_BYTES - 1, "", "/run/weft/weft.sock",
     "The Unix socket through which programs connect to this node. The default is weft.sock in /run/weft for root, and in XDG_RUNTIME_DIR or /tmp/weft-UID for other users."},
    {"node", "socket_group", CONF_TEXT, AT(node.socket_group), 0, CONF_NAME_BYTES - 1, "", "loom",
     "The name or number of a Unix group that may also use the socket. The node must run as root or belong to this group."},
    {"node", "stop_timeout", CONF_DURATION, AT(node.stop_timeout_ms), 8 * SECOND, 30 * SECOND, "30s", "",
     "The longest time that the node takes to stop. It needs more than 8 seconds only while a slow link delays records that it accepted before the signal, or a stream that is ending. Whatever stops the node, such as Docker, should wait longer than this before it kills the node."},

    {"cluster", "name", CONF_TEXT, AT(cluster.name), 1, CONF_NAME_BYTES - 1, "default", "",
     "Only nodes with the same cluster name communicate."},
    {"cluster", "seed", CONF_SEEDS, AT(cluster.seed), 0, CONF_SEEDS_MAX, "", "other-host:7741",
     "The gossip addresses through which to join the cluster. The list may include this node. Host names are resolved again while the node runs."},
    {"cluster", "new", CONF_YESNO, AT(cluster.is_new), 0, 0, "no", "",
     "Whether to start faster by assuming that the cluster has never committed. Normally, a new node spends six gossip intervals looking for nodes with earlier commits. With yes, this search ends once checkpoint.expect nodes have met, provided that expect is set. With yes and no other node as a seed, the search is skipped. Use yes only for disposable clusters, because a node that loses its data_dir could commit the same records again."},

    {"gossip", "bind", CONF_BIND, AT(gossip.bind), 0, 0, "127.0.0.1:7741", "",
     "The UDP address for gossip. The node waits up to 10 seconds for its machine to acquire this address."},
    {"gossip", "advertise", CONF_ADVERTISE, AT(gossip.advertise), 0, 0, "auto", "",
     "The gossip address that other nodes should contact. The value auto selects the bind address, and an omitted port is taken from bind. If bind is 0.0.0.0 or [::], auto picks one of the machine's addresses, and adapts when they change."},
    {"gossip", "protocol", CONF_PROTOCOL, AT(gossip.protocol), 0, 0, "auto", "",
     "The protocol version in which this node starts a gossip exchange. Every release of chitchat, LaminarDB's gossip library, understands v0, but v1 needs chitchat 0.12. The value auto uses v1 only with nodes that are known to understand it."},
    {"gossip", "interval", CONF_DURATION, AT(gossip.interval_ms), 50, MINUTE, "500ms", "",
     "The time between rounds of gossip. A shorter interval spreads changes and detects failures sooner, but causes more traffic."},
    {"gossip", "fanout", CONF_COUNT, AT(gossip.fanout), 1, 16, "3", "",
     "The number of nodes to contact in each round."},
    {"gossip", "phi", CONF_RATIO, AT(gossip.phi), 1, 100, "8.0", "",
     "A silent node is declared dead after phi times the average interval between its heartbeats: for example, 8 times 500ms is 4 seconds."},
    {"gossip", "min_mean", CONF_DURATION, AT(gossip.min_mean_ms), 1, HOUR, "", "500ms",
     "A lower bound on the average heartbeat interval that phi multiplies. It keeps a node with frequent heartbeats from being declared dead after a short pause. The default is gossip.interval."},
    {"gossip", "dead_grace", CONF_DURATION, AT(gossip.dead_grace_ms), SECOND, 168 * HOUR, "15m", "",
     "How long this node remembers a dead node and its KV entries."},
    {"gossip", "tombstone_grace", CONF_DURATION, AT(gossip.tombstone_grace_ms), SECOND, 168 * HOUR, "15m", "",
     "How long the node remembers the deletion of a KV entry, so that other nodes can learn of it. This is also the lifetime of entries set with --ttl."},
    {"gossip", "members_max", CONF_COUNT, AT(gossip.members_max), 2, 65535, "4096", "",
     "The maximum number of known nodes, including dead ones. Further nodes are rejected."},

    {"kv", "max_value", CONF_SIZE, AT(kv.max_value_bytes), KIB, 32 * KIB, "8KiB", "",
     "The largest KV value that this node may write."},
    {"kv", "max_node_state", CONF_SIZE, AT(kv.max_node_state_bytes), 64 * KIB, 64 * MIB, "1MiB", "",
     "The maximum total size of this node's KV entries. Entries that Weft itself needs are always accepted."},
    {"kv", "max_remote", CONF_SIZE, AT(kv.max_remote_bytes), MIB, 64 * GIB, "64MiB", "",
     "The maximum total size of the KV entries copied from other nodes. At this limit, the node may miss their entries and sinks."},

    {"security", "key_file", CONF_PATH, AT(security.key_file), 0, CONF_DIR_BYTES - 1, "", "/etc/weft/weft.key",
     "The file with the cluster key, which encrypts and authenticates traffic between nodes. Create it with weft keys gen, and copy it to every node. Once you change the keys with weft keys, the node uses the keys in data_dir instead."},
    {"security", "insecure", CONF_YESNO, AT(security.insecure), 0, 0, "no", "",
     "Whether to allow unencrypted network traffic. With yes, a node without a cluster key accepts the nodes of other users and may listen on non-loopback addresses, so anyone who can reach it can join the cluster and read its data. Even a node with a key then accepts nodes without one."},
    {"security", "aegis", CONF_YESNO, AT(security.aegis), 0, 0, "yes", "",
     "Whether TCP connections may use the faster cipher AEGIS-128L instead of ChaCha20-Poly1305. Both nodes must allow and support it."},

    {"shuffle", "bind", CONF_BIND, AT(shuffle.bind), 0, 0, "127.0.0.1:7742", "",
     "The TCP address for exchanging records. Outgoing connections use the same IP address if possible. The node waits up to 10 seconds for its machine to acquire this address."},
    {"shuffle", "advertise", CONF_ADVERTISE, AT(shuffle.advertise), 0, 0, "auto", "",
     "The TCP address that other nodes should contact. The value auto selects the bind address, and an omitted port is taken from bind. If bind is 0.0.0.0 or [::], auto uses the host of gossip.advertise, or an IPv4 address if bind cannot serve that host."},
    {"shuffle", "peer", CONF_PEERS, AT(shuffle.peer), 0, CONF_PEERS_MAX, "", "42@10.0.0.2:7742",
     "A fixed TCP address for another node, which is tried before the address learned by gossip."},
    {"shuffle", "vnodes", CONF_COUNT, AT(shuffle.vnodes), 1, 65535, "256", "",
     "The number of buckets into which record keys are hashed. It must be the same on every node."},
    {"shuffle", "max_frame", CONF_SIZE, AT(shuffle.max_frame_bytes), MIB, GIB, "64MiB", "",
     "The maximum payload size of a message exchanged with LaminarDB. It also limits the size of records in every stage."},
    {"shuffle", "window", CONF_AUTO_SIZE, AT(shuffle.window_bytes), 256 * KIB, GIB, "auto", "",
     "How much data can be in transit from one source to one sink before the source waits. With auto, the limit is 2MiB, and rises to 16MiB on a distant link. For exactly-once sinks and paced peers, it also falls to 256KiB on a slow link. For a peer that receives quickly, the limit grows to fit at least three records."},
    {"shuffle", "memory_budget", CONF_SIZE, AT(shuffle.memory_budget_bytes), 17 * MIB, 1024 * GIB, "128MiB", "",
     "The memory for records in transit, at least max_frame plus 16MiB. When it is full, sources slow down."},
    {"shuffle", "shared_memory", CONF_YESNO, AT(shuffle.shared_memory), 0, 0, "yes", "",
     "Whether busy peers talk to this node through shared memory, which needs less processor time than the socket. Shared memory uses less than half of memory_budget."},
    {"shuffle", "connect_timeout", CONF_DURATION, AT(shuffle.connect_timeout_ms), 100, 5 * MINUTE, "3s", "",
     "The time limit for each step of reaching another node: finding its address, connecting, and the handshake. On a link that is known to be slow, the last two steps get up to 8 seconds more."},
    {"shuffle", "peer_timeout", CONF_DURATION, AT(shuffle.peer_timeout_ms), 3 * SECOND, HOUR, "30s", "",
     "A connection to another node is considered lost if it makes no progress for this long."},
    {"shuffle", "reconnect_min", CONF_DURATION, AT(shuffle.reconnect_min_ms), 10, HOUR, "100ms", "",
     "The delay before retrying a failed connection. It doubles after each failure."},
    {"shuffle", "reconnect_max", CONF_DURATION, AT(shuffle.reconnect_max_ms), 10, HOUR, "10s", "",
     "The maximum delay between connection attempts. While records are waiting, the delay stops growing at one second."},

    {"checkpoint", "interval", CONF_INTERVAL, AT(checkpoint.interval_ms), 50, 24 * HOUR, "0", "",
     "The time between the starts of periodic checkpoints, or 0 for none. Only the leader's value is used. Exactly-once commits do not depend on it."},
    {"checkpoint", "align_timeout", CONF_DURATION, AT(checkpoint.align_timeout_ms), 100, 10 * MINUTE, "8s", "",
     "A checkpoint that takes longer than this is aborted."},
    {"checkpoint", "patience", CONF_COUNT, AT(checkpoint.patience), 0, 1000, "2", "",
     "A node that makes this many consecutive checkpoints fail is suspended: checkpoints exclude it until it is automatically readmitted. With 0, nodes are never suspended."},
    {"checkpoint", "expect", CONF_COUNT, AT(checkpoint.expect), 0, 4096, "0", "",
     "The planned number of nodes with a data_dir. More than half of them must be present for a checkpoint, and for the cluster's first commit. With 0, the first commit needs a loopback gossip.bind, and more than half of the entries of cluster.seed."},
    {"checkpoint", "voters_max", CONF_COUNT, AT(checkpoint.voters_max), 1, 5, "5", "",
     "The maximum number of nodes that vote on commits. An even number is rounded down to 1 or 3. With 1, the leader commits alone, and commits stop while it is down."},

    {"admin", "bind", CONF_LISTEN, AT(admin.bind), 0, 0, "auto", "",
     "The HTTP address of the web console, health checks, metrics and JSON API. The value auto selects 127.0.0.1:7743, and lets the node run without the server if that port is taken. An empty value disables the server."},
    {"admin", "token_file", CONF_PATH, AT(admin.token_file), 0, CONF_DIR_BYTES - 1, "", "/etc/weft/admin.token",
     "The file with the HTTP API's bearer token, which consists of 16 to 256 letters, digits and punctuation characters. Without a token, the API is read-only and serves data only to the users of this machine who may open node.socket."},

    {"log", "level", CONF_LEVEL, AT(log.level), 0, 0, "info", "",
     "The lowest severity to log. The level debug traces connections, probes, elections and commits, but never records or secrets."},
    {"log", "format", CONF_FORMAT, AT(log.format), 0, 0, "auto", "",
     "The format of the log. The value auto selects text on a terminal, and json otherwise."},
};
static_assert(COUNT_OF(conf_table) == CONF_SETTINGS, "CONF_SETTINGS must count the rows");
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
