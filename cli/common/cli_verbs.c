#include "cli/common/cli_verbs.h"

#include <string.h>

#include "base/macros.h"

enum {
    MANY = 1 << 20, /* no limit other than the system's */
};

static const char *find_misuse_of_recv(const struct cli *cli)
{
    if (cli_is_json(cli)) {
        return "recv prints records unchanged, and does not support --output json";
    }
    return NULL;
}

static const char *find_misuse_of_pipe(const struct cli *cli)
{
    const char *input = cli->arguments[0];
    const char *output = cli->arguments[1];

    if (!cli->flag[CLI_DIR].given) {
        return "pipe needs --dir DIR, a directory in which it stores pending input and output";
    }
    if (strcmp(input, output) == 0) {
        return "pipe needs two different stages: otherwise the program would read its own output "
               "forever";
    }
    if (strcmp(input, "laminar") == 0 || strcmp(output, "laminar") == 0) {
        return "the stage laminar carries LaminarDB's binary records, and pipe needs lines";
    }
    return NULL;
}

static bool asks_for_checkpoints(const struct cli *cli)
{
    return cli->flag[CLI_CHECKPOINTS].given;
}

static bool has_argument(const struct cli *cli)
{
    return cli->arguments_count > 0;
}

/* clang-format off */
#define FLAG_IDS(...) ((const enum cli_flag_id[]){__VA_ARGS__})
#define FLAGS(heading, ...) {heading, FLAG_IDS(__VA_ARGS__), COUNT_OF(FLAG_IDS(__VA_ARGS__))}
#define COMMON_FLAGS FLAGS("Common flags", \
    CLI_CONFIG, CLI_SET, CLI_SOCKET, CLI_OUTPUT, CLI_TIMEOUT, CLI_QUIET, CLI_HELP)

const struct cli_flag_list cli_common_flags = COMMON_FLAGS;

const struct cli_verb cli_verbs[CLI_VERBS] = {
    [CLI_DEV] = {
        .name = "dev",
        .arguments = "[FLAG…] [-- PROGRAM [ARGUMENT…]]",
        .arguments_min = 0, .arguments_max = MANY,
        .argument_kinds = {CLI_ARG_PROGRAM},
        /* This command writes its own settings. */
        .flags = {
            FLAGS("Flags", CLI_NODES, CLI_DIR, CLI_DIRECT_OUTPUT),
            FLAGS("Common flags", CLI_SOCKET, CLI_HELP),
        },
        .is_standalone = true,
        .section = CLI_SECTION_NODES,
        .summary = "start a cluster on this machine, for trying Weft out",
        .detail =
            "The cluster needs no configuration, and runs until you press Ctrl-C. Its settings, "
            "data and logs are kept in DIR (default: weft-dev) and reused at the next start. The "
            "nodes listen only on 127.0.0.1, on free ports from 7741 upwards.\n\n"
            "Commands and client libraries connect to node 1 by default. To use node 2, add -c "
            "weft-dev/2.ini to a command, or set WEFT_CONFIG to that file. You can kill any node "
            "and start it again with weft run; Ctrl-C stops that node too. For a second cluster, "
            "pass another DIR and -S PATH; node 1 then uses the socket PATH, and node 2 uses "
            "PATH.2.\n\n"
            "With a PROGRAM, the command runs one copy of it beside each node, and stops the "
            "cluster when all copies have exited. WEFT_GROUP_SIZE is set to their number. If a "
            "copy fails, the command stops the others, reports each failure and exits with the "
            "code of the first. Only the copy at node 1 receives the standard input.",
        .example = "weft dev --nodes 5",
    },
    [CLI_RUN] = {
        .name = "run",
        .synonyms = {"start"},
        .arguments = "[FLAG…] [-- PROGRAM [ARGUMENT…]]",
        .arguments_min = 0, .arguments_max = MANY,
        .argument_kinds = {CLI_ARG_PROGRAM},
        /* This command has nothing that could time out. */
        .flags = {
            FLAGS("Common flags", CLI_CONFIG, CLI_SET, CLI_SOCKET, CLI_OUTPUT, CLI_QUIET, CLI_HELP),
        },
        .is_standalone = true,
        .section = CLI_SECTION_NODES,
        .summary = "run one node in the foreground",
        .detail =
            "Settings are read from the configuration file, from WEFT_* environment variables and "
            "from --set; later ones take precedence. Exactly-once delivery requires the setting "
            "node.data_dir.\n\n"
            "On SIGTERM or Ctrl-C, the node finishes its pending work and leaves the cluster "
            "within 8 seconds. A second signal makes it exit immediately.\n\n"
            "With a PROGRAM, the command starts it once the node is ready, with WEFT_NODE_SOCKET "
            "set. Signals then go to the program, and a second signal kills it. When the program "
            "exits, the node leaves, and the command exits with the program's code. Do not run "
            "long-lived voters in this way, because each exit of the program takes a voter away.",
        .example = "weft run -s node.data_dir=weft-data",
    },
    [CLI_MEMBERS] = {
        .name = "members",
        .arguments = "",
        .flags = {FLAGS("Flags", CLI_WAIT, CLI_WAIT_VOTERS), COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_MEMBERS, "gossip_id", show_members, CLI_NAMES_NEVER},
        .section = CLI_SECTION_INSPECT,
        .summary = "list the members of the cluster",
        .detail =
            "LIVE shows whether a member is considered reachable, and HEARD how long ago its last "
            "heartbeat arrived. PHI rises while a member is silent; above the setting gossip.phi, "
            "the member is declared dead. SYN is the gossip protocol version that this node uses "
            "with the member, and KEYS is its number of KV entries.\n\n"
            "With --wait, the command waits indefinitely unless you also give --timeout. After a "
            "timeout, it prints the members that it knows and exits with code 5.\n\n"
            "--wait-voters waits in the same way for the nodes that decide commits. A cluster of "
            "three or four nodes has three voters, and a larger cluster has five.",
        .example = "weft members --wait 3 --timeout 30s",
    },
    [CLI_STAGES] = {
        .name = "stages",
        .synonyms = {"stage"},
        .arguments = "[STAGE]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_STAGE},
        .flags = {COMMON_FLAGS},
        .timeout_ms = 10000,
        .section = CLI_SECTION_INSPECT,
        .summary = "show the progress and faults of peers, groups and stages",
        .detail =
            "Queries all nodes twice, about a second apart, and prints a row for each stage of "
            "the cluster. If a stage is behind, failing or stalled, the cause follows the table. "
            "With STAGE, it also prints a row for each sink and each named source of that "
            "stage.\n\n"
            "Each peer has a row with its state, its rates and its lost messages. The command "
            "names the peers that hold up their stage or have crashed.\n\n"
            "Groups have a table of their own, and STAGE may be the name of a group. If a group "
            "is waiting, the cause and a row for each of its members follow.\n\n"
            "The backlog is the number of committed batches that programs have not finished. A "
            "question mark means that a value is unknown. The exit code is 1 if STAGE does not "
            "exist; a fault of a stage does not change the exit code.",
        .example = "weft stages",
    },
    [CLI_INFO] = {
        .name = "info",
        .arguments = "",
        .flags = {FLAGS("Flags", CLI_NODE, CLI_CHECKPOINTS), COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_INFO, "id", show_info, CLI_NAMES_ALWAYS},
        .uses_variant = asks_for_checkpoints,
        .variant = {REQUEST_CHECKPOINTS, "epoch", show_checkpoints, CLI_NAMES_ON_TERMINAL},
        .section = CLI_SECTION_INSPECT,
        .summary = "show a node's status, stages and counters",
        .detail = "",
        .example = "weft info -o json",
    },
    [CLI_KV_GET] = {
        .name = "kv get",
        .arguments = "KEY",
        .arguments_min = 1, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_ENTRY},
        .flags = {FLAGS("Flags", CLI_NODE), COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_GET, "value", show_value, CLI_NAMES_NEVER},
        .section = CLI_SECTION_KV,
        .summary = "print the value of a KV entry",
        .detail =
            "Reads an entry of this node, or of another node with --node. If that node is dead, "
            "this is its last known value. The exit code is 1 if the entry does not exist.",
        .example = "weft kv get shuffle:addr",
    },
    [CLI_KV_SET] = {
        .name = "kv set",
        .synonyms = {"kv put"},
        .arguments = "KEY VALUE|-",
        .arguments_min = 2, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_ENTRY},
        .flags = {FLAGS("Flags", CLI_TTL, CLI_KEEP), COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_SET, "key", NULL, CLI_NAMES_NEVER},
        .section = CLI_SECTION_KV,
        .summary = "create or change a KV entry of this node",
        .detail =
            "Each node writes its own entries, and all other nodes can read them. If VALUE is -, "
            "it is read from standard input, without the final line feed.\n\n"
            "An entry is not restored when its node restarts, unless it was last set with --keep.",
        .example = "weft kv set colour blue --keep",
    },
    [CLI_KV_DEL] = {
        .name = "kv del",
        .synonyms = {"kv rm", "kv remove", "kv delete"},
        .arguments = "KEY",
        .arguments_min = 1, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_ENTRY},
        .flags = {COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_DEL, "key", NULL, CLI_NAMES_NEVER},
        .section = CLI_SECTION_KV,
        .summary = "delete a KV entry of this node",
        .detail = "The exit code is 1 if the entry does not exist.",
        .example = "weft kv del colour",
    },
    [CLI_KV_LS] = {
        .name = "kv ls",
        .synonyms = {"kv list"},
        .arguments = "[PREFIX]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_PREFIX},
        .flags = {FLAGS("Flags", CLI_NODE, CLI_ALL, CLI_DEAD), COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_KV_LS, "key", show_keys, CLI_NAMES_ON_TERMINAL},
        .section = CLI_SECTION_KV,
        .summary = "list the KV entries of one node or of all nodes",
        .detail =
            "Lists only this node's entries, unless you pass --node or --all. With PREFIX, only "
            "the entries whose names begin with it are listed.",
        .example = "weft kv ls shuffle: --all",
    },
    [CLI_KV_WATCH] = {
        .name = "kv watch",
        .arguments = "[PREFIX]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_PREFIX},
        .flags = {FLAGS("Flags", CLI_COUNT), COMMON_FLAGS},
        .missing_event = "stopped watching",
        .request = {REQUEST_KV_WATCH, "key", NULL, CLI_NAMES_NEVER},
        .section = CLI_SECTION_KV,
        .summary = "print KV entries as they change",
        .detail =
            "Prints the current entries whose names begin with PREFIX, and then every change, as "
            "one JSON object per line. The value is null if an entry was deleted or has expired, "
            "or if its node has gone.",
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
            COMMON_FLAGS,
        },
        .missing_event = "the source was not attached",
        .section = CLI_SECTION_RECORDS,
        .summary = "send records to a stage, distributed by key",
        .detail =
            "A stage is a named stream of records. This command is a source of STAGE: it sends "
            "each line as one record, and records with the same key go to the same sink (see weft "
            "recv). It reads standard input if FILE is missing or is -. Input in gzip or zstd "
            "format is decompressed, and a line may be up to 16 MiB long.\n\n"
            "The command first waits for a sink; --timeout limits that wait. It exits with code 0 "
            "when every record is committed or, if the sinks are at-most-once, acknowledged.\n\n"
            "The key is the whole line, unless you select a field with --key-field or --json. A "
            "key may combine several fields, as in --csv --key-field city,year or --json "
            "user.name,year. Column names are looked up in the first line of each file, and every "
            "sink receives that header. Lines that lack the key field get an empty key and are "
            "counted. If all lines lack it, the command fails.\n\n"
            "With --to, all records go to the at-most-once sink on that node, whatever their "
            "keys.\n\n"
            "With --name, you can run a failed command again on any node. It verifies and skips "
            "the part of the input that is already committed, and sends the rest. It refuses an "
            "input that has changed other than by growing.\n\n"
            "With --follow and --name, it follows FILE as tail -F does, and sends each line "
            "exactly once, also across rotations and crashes. It never changes the file. For a "
            "log with dated names, FILE may be a quoted pattern. Each log needs its own "
            "follower.\n\n"
            "With --from, it sends each file in DIR exactly once and then deletes the file. "
            "Temporary files such as *.part and *.tmp are left alone, and a file that is not text "
            "is refused. Add --follow to wait for new files.\n\n"
            "With --listen, the body of each POST is one record, or one for each line if its "
            "content type is application/x-ndjson. The status 200 means that the records are "
            "committed, 4xx and 503 that none was sent, and 504 that the outcome is unknown. "
            "--timeout then limits each request (default: 15s).\n\n"
            "--name, --from and --listen require exactly-once sinks, such as weft recv "
            "--commit-to.",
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
            COMMON_FLAGS,
        },
        .missing_event = "the sink was not attached",
        .find_misuse = find_misuse_of_recv,
        .section = CLI_SECTION_RECORDS,
        .summary = "receive this node's share of a stage's records",
        .detail =
            "This command is a sink of STAGE. It prints the records whose keys are assigned to "
            "this node, and exits when its sources (see weft send) have finished. With --follow, "
            "it keeps running while sources come and go. The exit code is 1 if a source was lost. "
            "--timeout limits the wait for the first source. Several sinks on one node share that "
            "node's keys.\n\n"
            "By default, delivery is at-most-once: records can be lost if a process crashes. With "
            "--commit-to it is exactly-once: each record appears in exactly one file. Files are "
            "named DIR/STAGE-EPOCH-NODE, where EPOCH is the number of the commit. After a crash, "
            "run the command again with the same DIR.\n\n"
            "For a job with several sources, give each one a new name with weft send --name, and "
            "list the names: --commit-to out --sources east-0412,west-0412. The exit code is then "
            "0 only when all of them have finished. A single name of digits needs a trailing "
            "comma.\n\n"
            "Keys move to other sinks whenever a sink starts or stops. To prevent that, add "
            "--partition to --commit-to: a worker started with --partition 2/3 always receives "
            "the same third of the keys, on whichever node it runs, and the stage waits while it "
            "is away. Each partition needs its own DIR, which must move with its worker. A second "
            "worker for the same partition waits, and takes over when the first one stops.",
        .example = "weft recv words | sort | uniq -c",
    },
    [CLI_PIPE] = {
        .name = "pipe",
        .arguments = "STAGE STAGE --dir DIR [FLAG…] -- PROGRAM [ARGUMENT…]",
        .arguments_min = 3, .arguments_max = MANY,
        .argument_kinds = {CLI_ARG_STAGE, CLI_ARG_STAGE, CLI_ARG_PROGRAM},
        .flags = {
            FLAGS("Flags", CLI_SINKS, CLI_KEY_FIELD, CLI_DELIMITER, CLI_CSV, CLI_ESCAPE, CLI_HEADER,
                CLI_JSON, CLI_SOURCES, CLI_FOLLOW, CLI_NULL, CLI_SKIP_LONG, CLI_COMMIT_INTERVAL,
                CLI_PARTITION, CLI_DIR, CLI_MAX_BYTES, CLI_OK_EXIT, CLI_MAX_FAILURES),
            COMMON_FLAGS,
        },
        .missing_event = "the source was not attached",
        .find_misuse = find_misuse_of_pipe,
        .section = CLI_SECTION_RECORDS,
        .summary = "process records with a program, from one stage to another",
        .detail =
            "Runs PROGRAM whenever records of the first stage are waiting on this node, with "
            "those records on standard input. Its output is sent to the second stage, which needs "
            "an exactly-once sink: weft recv --commit-to, another pipe, or a Python or C program "
            "that reads batches. The flags that select a key apply to this output.\n\n"
            "PROGRAM keeps no state between runs. If it fails, it is run again with the same "
            "records. For each record, the output of exactly one run is committed, but the side "
            "effects of PROGRAM can repeat.\n\n"
            "Pending input and output are stored in the directory given by --dir, which is "
            "required. After a crash, run the command again with the same directory.\n\n"
            "With --partition, the pipe always receives the same keys of the first stage, as "
            "described in weft recv --help.\n\n"
            "The example reads lines of the form order,customer,amount and writes partial sums. "
            "The customer is the key of the output, so all sums for one customer reach the same "
            "sink, which can add them up.",
        .example =
            "weft pipe orders totals --dir pipe-state --csv --key-field 1 -- awk -F, '{ n[$2] += "
            "$3 } END { for (c in n) printf \"%s,%.2f\\n\", c, n[c] }'",
    },
    [CLI_OWNER] = {
        .name = "owner",
        .arguments = "STAGE KEY",
        .arguments_min = 2, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_STAGE, CLI_ARG_RECORD_KEY},
        .flags = {COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_OWNER, "stage", show_owner, CLI_NAMES_NEVER},
        .section = CLI_SECTION_RECORDS,
        .summary = "show the partition and the node that receive a key",
        .detail =
            "KEY is the decoded value of the key field, without quotes or escapes. Join the "
            "fields of a compound key with the byte 0x1F. The partition of a key is its XXH3-64 "
            "hash modulo the number of partitions, so it never changes. In a stage without "
            "partitions, the key can move to another node whenever a sink starts or stops.\n\n"
            "The exit code is 1 if the cluster knows no partitions and no sinks of the stage.",
        .example = "weft owner orders alice",
    },
    [CLI_FORGET_SOURCE] = {
        .name = "forget source",
        .arguments = "STAGE NAME",
        .arguments_min = 2, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_UNCHECKED_STAGE, CLI_ARG_SOURCE},
        .flags = {COMMON_FLAGS},
        .timeout_ms = 10000,
        .missing_event = "the cluster has not committed the removal (see weft info)",
        .request = {REQUEST_FORGET_SOURCE, "name", NULL, CLI_NAMES_NEVER},
        .section = CLI_SECTION_RECORDS,
        .summary = "make the cluster forget a named source's progress",
        .detail =
            "The next weft send --name NAME starts at the beginning of its input. Records that "
            "were committed under the name stay committed, so sending them again duplicates them. "
            "A job that is waiting for the name fails, unless the name begins again before the "
            "job ends.\n\n"
            "The exit code is 1 if the name does not exist or a running source uses it. To list "
            "all names, run weft info -o json.",
        .example = "weft forget source orders import",
    },
    [CLI_FORGET_PARTITION] = {
        .name = "forget partition",
        .arguments = "STAGE I",
        .arguments_min = 2, .arguments_max = 2,
        .argument_kinds = {CLI_ARG_STAGE, CLI_ARG_PARTITION},
        .flags = {COMMON_FLAGS},
        .timeout_ms = 10000,
        .missing_event = "the cluster has not committed the change (see weft info)",
        .request = {REQUEST_FORGET_PARTITION, "stage", NULL, CLI_NAMES_NEVER},
        .section = CLI_SECTION_RECORDS,
        .summary = "accept the loss of a partition's directory",
        .detail =
            "A worker is refused if its directory lacks the latest records of its partition. "
            "After this command, partition I of the stage can start with a new or outdated "
            "directory. Records that were committed to the lost directory are not sent again.\n\n"
            "The exit code is 1 if the partition does not exist or a worker holds it.",
        .example = "weft forget partition orders 2",
    },
    [CLI_FORGET_STAGE] = {
        .name = "forget stage",
        .arguments = "STAGE",
        .arguments_min = 1, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_STAGE},
        .flags = {COMMON_FLAGS},
        .timeout_ms = 10000,
        .missing_event = "the cluster has not committed the change (see weft info)",
        .request = {REQUEST_FORGET_STAGE, "stage", NULL, CLI_NAMES_NEVER},
        .section = CLI_SECTION_RECORDS,
        .summary = "make the cluster forget a stage's partitions",
        .detail =
            "Afterwards the stage can be used with another number of partitions, or with none. "
            "First let its sources finish, and stop all its workers. Keys will belong to other "
            "partitions, so redistribute your workers' state and give them new directories. The "
            "progress of named sources is kept. The command also removes the backlogs and errors "
            "that stopped programs of the stage have reported. If the stage's PostgreSQL workers "
            "have stopped, the stage gives up their tables, so that other sinks may take over.\n\n"
            "The exit code is 1 if there is nothing to forget, or if a worker holds a partition.",
        .example = "weft forget stage orders",
    },
    [CLI_BARRIER] = {
        .name = "barrier",
        .synonyms = {"checkpoint"},
        .arguments = "",
        .flags = {COMMON_FLAGS},
        .timeout_ms = 12000,
        .missing_event = "the checkpoint has not finished",
        .request = {REQUEST_BARRIER, "outcome", show_barrier, CLI_NAMES_NEVER},
        .waits_for_alignment = true,
        .section = CLI_SECTION_OTHER,
        .summary = "take a checkpoint of the cluster, and wait for the result",
        .detail =
            "A checkpoint is one consistent point in the streams of the nodes that take part. You "
            "do not need this command for exactly-once delivery, which commits automatically.\n\n"
            "You can run it on any node. Requests that arrive during a checkpoint share the next "
            "one. The default timeout is the setting checkpoint.align_timeout plus 4 seconds. The "
            "exit code is 0 if the checkpoint was committed, 1 if it was aborted, and 5 if the "
            "result is unknown or the command timed out.\n\n"
            "If one node makes checkpoint.patience checkpoints in a row fail, usually because its "
            "sink is paused, the next checkpoint excludes that node, and the output names it. "
            "Sources that have unacknowledged records for it then fail.",
        .example = "weft barrier",
    },
    [CLI_HEALTH] = {
        .name = "health",
        .arguments = "[STAGE]",
        .arguments_min = 0, .arguments_max = 1,
        .argument_kinds = {CLI_ARG_STAGE},
        .flags = {COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_HEALTH, "state", show_health, CLI_NAMES_NEVER},
        .uses_variant = has_argument,
        /* A node of release 0.10 or earlier ignores the stage, so its answer must not pass. */
        .variant = {REQUEST_HEALTH, "stage", show_health, CLI_NAMES_NEVER},
        .section = CLI_SECTION_INSPECT,
        .summary = "check whether the node is ready",
        .detail =
            "The exit code is 0 if the node is ready, 1 if it is not, and 3 if it does not "
            "answer. A node can be ready while it is alone; to wait for other nodes, use weft "
            "members --wait.\n\n"
            "With STAGE, the same program must also have been this node's peer of that stage for "
            "10 seconds, and a node with seeds must have met another node. Use this check to stop "
            "the rollout of a broken program.\n\n"
            "The output also reports when the node cannot take part in exactly-once commits, for "
            "example because its disk is full. That does not change the exit code.",
        .example = "weft health && echo ready",
    },
    [CLI_LEAVE] = {
        .name = "leave",
        .synonyms = {"stop"},
        .arguments = "",
        .flags = {COMMON_FLAGS},
        .timeout_ms = 10000,
        .missing_event = "the node has not shut down yet",
        .request = {REQUEST_LEAVE, "state", NULL, CLI_NAMES_NEVER},
        .stops_node = true,
        .section = CLI_SECTION_NODES,
        .summary = "stop the node gracefully",
        .detail =
            "The node finishes its pending work, leaves the cluster and exits. The command "
            "returns when the node has exited.",
        .example = "weft leave",
    },
    [CLI_FORGET_NODE] = {
        .name = "forget node",
        .arguments = "ID...",
        .arguments_min = 1, .arguments_max = MANY,
        .argument_kinds = {CLI_ARG_NODES},
        .flags = {FLAGS("Flags", CLI_FORCE), COMMON_FLAGS},
        .timeout_ms = 30000,
        .missing_event = "the cluster has not confirmed the new voters (see weft info)",
        .request = {REQUEST_FORGET_NODE, "epoch", show_forgotten, CLI_NAMES_NEVER},
        .may_lose_commits = true,
        .section = CLI_SECTION_NODES,
        .summary = "give up nodes that are lost for good",
        .detail =
            "Exactly-once commits need a majority of the voters, which weft info lists. This "
            "command removes absent nodes, given by id or name, from that list. You rarely need "
            "it, because the cluster replaces a lost voter by itself if it has a majority and "
            "three running nodes. If fewer than three remain, the leader becomes the only "
            "voter.\n\n"
            "The command also stops the metrics from reporting the nodes as dead, even in a "
            "cluster that has no data directories and therefore no voters.\n\n"
            "If the majority is lost, list every absent voter and add --force. The running nodes "
            "then resume from the latest commit that one of them knows. Later commits are lost, "
            "so records can be missing or duplicated. Force a recovery only if the absent nodes "
            "are not running anywhere, and empty their node.data_dir before you start them "
            "again.\n\n"
            "It is safe to repeat the command. The exit code is 1 if a listed node is running, or "
            "if the majority is lost and --force is missing.",
        .example = "weft forget node 7",
    },
    [CLI_SIM] = {
        .name = "sim",
        .arguments = "FILE",
        .arguments_min = 1, .arguments_max = 1,
        .flags = {FLAGS("Flags", CLI_SEED, CLI_RUNS, CLI_UNTIL, CLI_ONLY, CLI_TRACE), COMMON_FLAGS},
        .is_standalone = true,
        .section = CLI_SECTION_OTHER,
        .summary = "simulate a cluster and its failures",
        .detail =
            "FILE is a scenario, which describes the nodes, their network, and events such as "
            "crashes. Use --config and --set to simulate your own settings; the environment and "
            "/etc/weft/weft.ini are not read.\n\n"
            "The same scenario, settings and seed always produce the same output. Exit code 1 "
            "means that the simulation found a bug in Weft, and the output includes a command "
            "that reproduces it.",
        .example =
            "printf '[scenario]\\nnodes=3\\nduration=1m\\n[events]\\nat=30s kill 2\\n' | weft sim "
            "/dev/stdin",
    },
    [CLI_KEYS_GEN] = {
        .name = "keys gen",
        .arguments = "",
        .flags = {COMMON_FLAGS},
        .is_standalone = true,
        .section = CLI_SECTION_ENCRYPTION,
        .summary = "generate a cluster key for encrypting traffic between nodes",
        .detail = "Copy the file to every node, and set security.key_file to its path.",
        .example = "weft keys gen > weft.key",
    },
    [CLI_KEYS_LIST] = {
        .name = "keys list",
        .arguments = "",
        .flags = {COMMON_FLAGS},
        .timeout_ms = 5000,
        .request = {REQUEST_KEYS, "fingerprint", show_keyring, CLI_NAMES_NEVER},
        .section = CLI_SECTION_ENCRYPTION,
        .summary = "list the fingerprints of the cluster keys",
        .detail =
            "For each cluster key, shows how many nodes encrypt with it, only decrypt with it, or "
            "lack it. A node that has no cluster key at all counts as lacking each key.",
        .example = "weft keys list",
    },
    [CLI_KEYS_ADD] = {
        .name = "keys add",
        .arguments = "FILE",
        .arguments_min = 1, .arguments_max = 1,
        .flags = {COMMON_FLAGS},
        .timeout_ms = 30000,
        .section = CLI_SECTION_ENCRYPTION,
        .summary = "install the cluster keys in a file on all nodes",
        .detail =
            "Nodes accept traffic that is encrypted with the new key, but do not encrypt with it "
            "until you run weft keys use. A node that is alone because it lacked the key uses it "
            "at once. Nodes store their keys in node.data_dir, which from then on takes "
            "precedence over security.key_file. If FILE is -, it reads standard input.",
        .example = "weft keys add new.key",
    },
    [CLI_KEYS_USE] = {
        .name = "keys use",
        .arguments = "FINGERPRINT",
        .arguments_min = 1, .arguments_max = 1,
        .flags = {COMMON_FLAGS},
        .timeout_ms = 30000,
        .section = CLI_SECTION_ENCRYPTION,
        .summary = "make all nodes encrypt with a cluster key",
        .detail =
            "Every live node that uses encryption must already have the key. Nodes can still "
            "decrypt with their other keys. To see the fingerprints, run weft keys list.",
        .example = "weft keys use 3fa9c0de3fa9c0de",
    },
    [CLI_KEYS_REMOVE] = {
        .name = "keys remove",
        .arguments = "FINGERPRINT",
        .arguments_min = 1, .arguments_max = 1,
        .flags = {COMMON_FLAGS},
        .timeout_ms = 30000,
        .section = CLI_SECTION_ENCRYPTION,
        .summary = "remove a cluster key from all nodes",
        .detail =
            "The key cannot be removed while a live node encrypts with it. A node that is down "
            "and has only this key will be unable to rejoin. To see the fingerprints, run weft "
            "keys list.",
        .example = "weft keys remove 3fa9c0de3fa9c0de",
    },
    [CLI_KEYS_ROTATE] = {
        .name = "keys rotate",
        .arguments = "[FILE]",
        .arguments_min = 0, .arguments_max = 1,
        .flags = {COMMON_FLAGS},
        .timeout_ms = 60000,
        .section = CLI_SECTION_ENCRYPTION,
        .summary = "replace the cluster key while the cluster is running",
        .detail =
            "Generates a new key, installs it on all nodes, switches to it, and removes all other "
            "keys. No record is lost. With FILE, it installs the keys in that file instead, and "
            "switches to the first of them. If FILE is -, it reads standard input.",
        .example = "weft keys rotate",
    },
    [CLI_CHECK_CONFIG] = {
        .name = "check-config",
        .arguments = "[FILE]",
        .arguments_min = 0, .arguments_max = 1,
        .flags = {FLAGS("Flags", CLI_SHOW, CLI_RESOLVE), COMMON_FLAGS},
        .is_standalone = true,
        .section = CLI_SECTION_NODES,
        .summary = "check a node's configuration for errors",
        .detail =
            "Checks FILE, or the settings that weft run would use. Each error is printed on one "
            "line, with its location. The exit code is 78 if there are errors.",
        .example = "weft check-config --show",
    },
    [CLI_VERSION] = {
        .name = "version",
        .arguments = "",
        .flags = {FLAGS("Flags", CLI_VERBOSE, CLI_LICENSES), COMMON_FLAGS},
        .is_standalone = true,
        .section = CLI_SECTION_OTHER,
        .summary = "print the version of Weft",
        .detail = "",
        .example = "weft version --verbose",
    },
};
/* clang-format on */

bool cli_verb_takes(enum cli_verb_id verb, enum cli_flag_id flag)
{
    for (size_t i = 0; i < CLI_FLAG_LISTS_MAX; i++) {
        const struct cli_flag_list *list = &cli_verbs[verb].flags[i];

        for (size_t j = 0; j < list->count; j++) {
            if (list->ids[j] == flag) {
                return true;
            }
        }
    }
    return false;
}

bool cli_verb_has_argument(enum cli_verb_id verb, enum cli_argument_kind kind)
{
    for (size_t i = 0; i < CLI_ARGUMENT_KINDS_MAX; i++) {
        if (cli_verbs[verb].argument_kinds[i] == kind) {
            return true;
        }
    }
    return false;
}

bool cli_verb_is_launcher(enum cli_verb_id verb)
{
    return cli_verbs[verb].argument_kinds[0] == CLI_ARG_PROGRAM;
}

enum cli_argument_kind cli_verb_argument_kind(enum cli_verb_id verb, size_t index)
{
    return index < CLI_ARGUMENT_KINDS_MAX ? cli_verbs[verb].argument_kinds[index] : CLI_ARG_TEXT;
}
