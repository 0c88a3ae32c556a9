#include "cli/common/cli_verbs.h"

#include "base/macros.h"

enum {
    MANY = 1 << 20, /* no limit other than the system's */
};

/* clang-format off */
#define FLAG_IDS(...) ((const enum cli_flag_id[]){__VA_ARGS__})
#define FLAGS(heading, ...) {heading, FLAG_IDS(__VA_ARGS__), COUNT_OF(FLAG_IDS(__VA_ARGS__))}
#define COMMON(...) FLAGS("Common flags", __VA_ARGS__)

const struct cli_flag_list cli_common_flags =
    COMMON(CLI_CONFIG, CLI_SET, CLI_SOCKET, CLI_OUTPUT, CLI_TIMEOUT, CLI_QUIET, CLI_HELP);

const struct cli_verb cli_verbs[CLI_VERBS] = {
    [CLI_DEV] = {
        .name = "dev",
        .arguments = "[FLAG…] [-- PROGRAM [ARGUMENT…]]",
        .arguments_min = 0, .arguments_max = MANY,
        .flags = {FLAGS("Flags", CLI_NODES, CLI_DIR, CLI_DIRECT_OUTPUT)},
        /* This command writes its own settings. */
        .common_flags = COMMON(CLI_SOCKET, CLI_QUIET, CLI_HELP),
        .is_standalone = true,
        .summary = "start a cluster on this machine, for trying Weft out",
        .example = "weft dev --nodes 5",
    },
    [CLI_RUN] = {
        .name = "run",
        .synonyms = {"start"},
        .arguments = "[FLAG…] [-- PROGRAM [ARGUMENT…]]",
        .arguments_min = 0, .arguments_max = MANY,
        /* This command has nothing that could time out. */
        .common_flags = COMMON(CLI_CONFIG, CLI_SET, CLI_SOCKET, CLI_OUTPUT, CLI_QUIET, CLI_HELP),
        .is_standalone = true,
        .summary = "run one node in the foreground",
        .example = "weft run -s node.data_dir=weft-data",
    },
    [CLI_MEMBERS] = {
        .name = "members",
        .arguments = "",
        .flags = {FLAGS("Flags", CLI_WAIT, CLI_WAIT_VOTERS)},
        .timeout_ms = 5000,
        .summary = "list the members of the cluster",
        .example = "weft members --wait 3 --timeout 30s",
    },
    [CLI_STAGES] = {
        .name = "stages",
        .synonyms = {"stage"},
        .arguments = "[STAGE]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_STAGE},
        .timeout_ms = 10000,
        .summary = "show the progress and faults of peers, groups and stages",
        .example = "weft stages",
    },
    [CLI_INFO] = {
        .name = "info",
        .arguments = "",
        .flags = {FLAGS("Flags", CLI_NODE, CLI_CHECKPOINTS)},
        .timeout_ms = 5000,
        .request = {REQUEST_INFO, "id", show_info},
        .summary = "show a node's status, stages and counters",
        .example = "weft info -o json",
    },
    [CLI_KV_GET] = {
        .name = "kv get",
        .arguments = "NAME",
        .arguments_min = 1, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_ENTRY},
        .flags = {FLAGS("Flags", CLI_NODE)},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_GET, "value", show_value},
        .summary = "print the value of a KV entry",
        .example = "weft kv get shuffle:addr",
    },
    [CLI_KV_SET] = {
        .name = "kv set",
        .synonyms = {"kv put"},
        .arguments = "NAME VALUE|-",
        .arguments_min = 2, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_ENTRY},
        .flags = {FLAGS("Flags", CLI_TTL, CLI_KEEP)},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_SET, "key", NULL},
        .summary = "create or change a KV entry of this node",
        .example = "weft kv set colour blue --keep",
    },
    [CLI_KV_DEL] = {
        .name = "kv del",
        .synonyms = {"kv rm", "kv remove", "kv delete"},
        .arguments = "NAME",
        .arguments_min = 1, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_ENTRY},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_DEL, "key", NULL},
        .summary = "delete a KV entry of this node",
        .example = "weft kv del colour",
    },
    [CLI_KV_LS] = {
        .name = "kv ls",
        .synonyms = {"kv list"},
        .arguments = "[PREFIX]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_PREFIX},
        .flags = {FLAGS("Flags", CLI_NODE, CLI_ALL, CLI_DEAD)},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_LS, "key", show_keys},
        .summary = "list the KV entries of one node or of all nodes",
        .example = "weft kv ls shuffle: --all",
    },
    [CLI_KV_WATCH] = {
        .name = "kv watch",
        .arguments = "[PREFIX]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_PREFIX},
        .flags = {FLAGS("Flags", CLI_COUNT)},
        .missing_event = "stopped watching",
        .request = {REQUEST_KV_WATCH, "key", NULL},
        .summary = "print KV entries as they change",
        .example = "weft kv watch shuffle: --count 1",
    },
    [CLI_SEND] = {
        .name = "send",
        .arguments = "STAGE [FILE…]",
        .arguments_min = 1, .arguments_max = MANY,
        .argument_kinds = {CLI_ARG_STAGE},
        .flags = {
            FLAGS("Flags", CLI_SINKS, CLI_TO, CLI_NAME),
            FLAGS("Selecting the key", CLI_KEY_FIELD, CLI_DELIMITER, CLI_CSV, CLI_ESCAPE,
                CLI_HEADER, CLI_JSON),
            FLAGS("Splitting the input into records", CLI_SKIP_LINES, CLI_NULL, CLI_SKIP_LONG,
                CLI_BINARY, CLI_RAW),
            FLAGS("Sending a directory or a growing file", CLI_FOLLOW, CLI_FROM, CLI_INCLUDE,
                CLI_ROTATED, CLI_SKIP_BAD, CLI_ACCEPT_GAP, CLI_JOIN_LINES),
            FLAGS("Receiving records over HTTP", CLI_LISTEN, CLI_TOKEN_FILE),
        },
        .missing_event = "the source was not attached",
        .summary = "send records to a stage, distributed by key",
        .example = "printf 'red\\ngreen\\nred\\n' | weft send words",
    },
    [CLI_RECV] = {
        .name = "recv",
        .synonyms = {"receive"},
        .arguments = "STAGE",
        .arguments_min = 1, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_STAGE},
        .flags = {
            FLAGS("Flags", CLI_SOURCES, CLI_FOLLOW, CLI_WORKERS, CLI_NULL, CLI_RAW, CLI_SENDER,
                CLI_MARKS, CLI_COMMIT_TO, CLI_COMMIT_INTERVAL, CLI_SUFFIX, CLI_PARTITION),
        },
        .missing_event = "the sink was not attached",
        .summary = "receive this node's share of a stage's records",
        .example = "weft recv words | sort | uniq -c",
    },
    [CLI_PIPE] = {
        .name = "pipe",
        .arguments = "FROM TO --dir DIR [FLAG…] -- PROGRAM [ARGUMENT…]",
        .arguments_min = 3, .arguments_max = MANY,
        .argument_kinds = {CLI_ARG_STAGE, CLI_ARG_STAGE},
        .flags = {
            FLAGS("Flags", CLI_DIR, CLI_MAX_BYTES, CLI_OK_EXIT, CLI_MAX_FAILURES, CLI_NULL),
            FLAGS("Receiving the input", CLI_SOURCES, CLI_FOLLOW, CLI_COMMIT_INTERVAL,
                CLI_PARTITION),
            FLAGS("Sending the output", CLI_SINKS, CLI_SKIP_LONG),
            FLAGS("Selecting the key", CLI_KEY_FIELD, CLI_DELIMITER, CLI_CSV, CLI_ESCAPE,
                CLI_HEADER, CLI_JSON),
        },
        .missing_event = "the source was not attached",
        .summary = "process records with a program, from one stage to another",
        .example =
            "weft pipe orders totals --dir pipe-state --csv --key-field 1 -- awk -F, '{ n[$2] += "
            "$3 } END { for (c in n) printf \"%s,%.2f\\n\", c, n[c] }'",
    },
    [CLI_OWNER] = {
        .name = "owner",
        .arguments = "STAGE KEY",
        .arguments_min = 2, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_STAGE, CLI_ARG_RECORD_KEY},
        .timeout_ms = 5000,
        .request = {REQUEST_OWNER, "stage", show_owner},
        .summary = "show the partition and the node that receive a key",
        .example = "weft owner orders alice",
    },
    [CLI_FORGET_SOURCE] = {
        .name = "forget source",
        .arguments = "STAGE [NAME]",
        .arguments_min = 1, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_UNCHECKED_STAGE, CLI_ARG_SOURCE},
        .flags = {FLAGS("Flags", CLI_ALL)},
        .timeout_ms = 10000,
        .missing_event = "the cluster has not committed the removal (see weft info)",
        .request = {REQUEST_FORGET_SOURCE, "stage", NULL},
        .summary = "make the cluster forget a named source's progress",
        .example = "weft forget source orders import",
    },
    [CLI_FORGET_PARTITION] = {
        .name = "forget partition",
        .arguments = "STAGE I",
        .arguments_min = 2, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_STAGE, CLI_ARG_PARTITION},
        .timeout_ms = 10000,
        .missing_event = "the cluster has not committed the change (see weft info)",
        .request = {REQUEST_FORGET_PARTITION, "stage", NULL},
        .summary = "accept the loss of a partition's directory",
        .example = "weft forget partition orders 2",
    },
    [CLI_FORGET_STAGE] = {
        .name = "forget stage",
        .arguments = "STAGE",
        .arguments_min = 1, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_STAGE},
        .timeout_ms = 10000,
        .missing_event = "the cluster has not committed the change (see weft info)",
        .request = {REQUEST_FORGET_STAGE, "stage", NULL},
        .summary = "forget a stage's crashes and partitions",
        .example = "weft forget stage orders",
    },
    [CLI_BARRIER] = {
        .name = "barrier",
        .synonyms = {"checkpoint"},
        .arguments = "",
        .timeout_ms = 12000,
        .missing_event = "the checkpoint has not finished",
        .request = {REQUEST_BARRIER, "outcome", show_barrier},
        .summary = "take a checkpoint of the cluster, and wait for the result",
        .example = "weft barrier",
    },
    [CLI_HEALTH] = {
        .name = "health",
        .arguments = "[STAGE]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_STAGE},
        .timeout_ms = 5000,
        .request = {REQUEST_HEALTH, "state", show_health},
        .summary = "check whether the node is ready",
        .example = "weft health && echo ready",
    },
    [CLI_LEAVE] = {
        .name = "leave",
        .synonyms = {"stop"},
        .arguments = "",
        .timeout_ms = 32000,
        .missing_event = "the node has not shut down yet",
        .request = {REQUEST_LEAVE, "state", NULL},
        .summary = "stop the node gracefully",
        .example = "weft leave",
    },
    [CLI_FORGET_NODE] = {
        .name = "forget node",
        .arguments = "ID...",
        .arguments_min = 1, .arguments_max = MANY,
        .argument_kinds = {CLI_ARG_NODES},
        .flags = {FLAGS("Flags", CLI_FORCE)},
        .timeout_ms = 30000,
        .missing_event = "the cluster has not confirmed the new voters (see weft info)",
        .request = {REQUEST_FORGET_NODE, "epoch", show_forgotten},
        .summary = "remove nodes that are permanently lost",
        .example = "weft forget node 7",
    },
    [CLI_SIM] = {
        .name = "sim",
        .arguments = "SCENARIO",
        .arguments_min = 1, .arguments_max = 1,
        .flags = {FLAGS("Flags", CLI_SEED, CLI_RUNS, CLI_UNTIL, CLI_ONLY, CLI_TRACE)},
        .is_standalone = true,
        .summary = "simulate a cluster and its failures",
        .example =
            "printf '[scenario]\\nnodes=3\\nduration=1m\\n[events]\\nat=30s kill 2\\n' | weft sim "
            "/dev/stdin",
    },
    [CLI_KEYS_GEN] = {
        .name = "keys gen",
        .arguments = "",
        .is_standalone = true,
        .summary = "generate a cluster key for encrypting traffic between nodes",
        .example = "weft keys gen > weft.key",
    },
    [CLI_KEYS_LIST] = {
        .name = "keys list",
        .arguments = "",
        .timeout_ms = 5000,
        .request = {REQUEST_KEYS, "fingerprint", show_keyring},
        .summary = "list the fingerprints of the cluster keys",
        .example = "weft keys list",
    },
    [CLI_KEYS_ADD] = {
        .name = "keys add",
        .arguments = "FILE",
        .arguments_min = 1, .arguments_max = 1,
        .timeout_ms = 30000,
        .summary = "install the cluster keys in a file on all nodes",
        .example = "weft keys add new.key",
    },
    [CLI_KEYS_USE] = {
        .name = "keys use",
        .arguments = "FINGERPRINT",
        .arguments_min = 1, .arguments_max = 1,
        .timeout_ms = 30000,
        .summary = "make all nodes encrypt with a cluster key",
        .example = "weft keys use 3fa9c0de3fa9c0de",
    },
    [CLI_KEYS_REMOVE] = {
        .name = "keys remove",
        .arguments = "FINGERPRINT",
        .arguments_min = 1, .arguments_max = 1,
        .timeout_ms = 30000,
        .summary = "remove a cluster key from all nodes",
        .example = "weft keys remove 3fa9c0de3fa9c0de",
    },
    [CLI_KEYS_ROTATE] = {
        .name = "keys rotate",
        .arguments = "[FILE]",
        .arguments_min = 0, .arguments_max = 1,
        .timeout_ms = 60000,
        .summary = "replace the cluster key while the cluster is running",
        .example = "weft keys rotate",
    },
    [CLI_CHECK_CONFIG] = {
        .name = "check-config",
        .arguments = "[FILE]",
        .arguments_min = 0, .arguments_max = 1,
        .flags = {FLAGS("Flags", CLI_SHOW, CLI_RESOLVE)},
        .is_standalone = true,
        .summary = "check a node's configuration for errors",
        .example = "weft check-config --show",
    },
    [CLI_VERSION] = {
        .name = "version",
        .arguments = "",
        .flags = {FLAGS("Flags", CLI_VERBOSE, CLI_LICENSES)},
        .is_standalone = true,
        .summary = "print the version of Weft",
        .example = "weft version --verbose",
    },
};
/* clang-format on */

const struct cli_flag_list *cli_verb_common_flags(enum cli_verb_id verb)
{
    const struct cli_flag_list *own = &cli_verbs[verb].common_flags;

    return own->count > 0 ? own : &cli_common_flags;
}

static bool lists(const struct cli_flag_list *list, enum cli_flag_id flag)
{
    for (size_t i = 0; i < list->count; i++) {
        if (list->ids[i] == flag) {
            return true;
        }
    }
    return false;
}

bool cli_verb_takes(enum cli_verb_id verb, enum cli_flag_id flag)
{
    for (size_t i = 0; i < CLI_FLAG_LISTS_MAX; i++) {
        if (lists(&cli_verbs[verb].flags[i], flag)) {
            return true;
        }
    }
    return lists(cli_verb_common_flags(verb), flag);
}

bool cli_verb_is_launcher(enum cli_verb_id verb)
{
    return verb == CLI_DEV || verb == CLI_RUN;
}
