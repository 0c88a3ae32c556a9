/* The table of commands. */
#include "cli/common/cli.h"

enum {
    MANY = 1 << 20, /* no limit other than the system's */
};

#define BIT(flag) (UINT64_C(1) << (flag))

/* clang-format off */
const struct cli_verb cli_verbs[CLI_VERBS] = {
    [CLI_DEV] = {"dev", "[FLAG…] [-- PROGRAM [ARGUMENT…]]", 0, MANY, CLI_NO_TIMEOUT,
        BIT(CLI_NODES) | BIT(CLI_DIR) | BIT(CLI_DIRECT_OUTPUT),
        "start a cluster on this machine, for trying Weft out",
        "The cluster needs no configuration, and runs until you press Ctrl-C. Its settings, "
        "data and logs are kept in DIR (default: weft-dev) and reused at the next start. The nodes "
        "listen only on 127.0.0.1, on free ports from 7741 upwards.\n\n"
        "Commands and client libraries connect to node 1 by default. To use node 2, add -c "
        "weft-dev/2.ini to a command, or set WEFT_CONFIG to that file. You can kill any node "
        "and start it again with weft run; Ctrl-C stops that node too. For a second cluster, pass "
        "another DIR and -S PATH; node 1 then uses the socket PATH, and node 2 uses PATH.2.\n\n"
        "With a PROGRAM, the command runs one copy of it beside each node, and stops the cluster "
        "when all copies have exited. WEFT_GROUP_SIZE is set to their number. If a copy fails, the "
        "command stops the others, reports each failure and exits with the code of the first. "
        "Only the copy at node 1 receives the standard input.",
        "weft dev --nodes 5"},
    [CLI_RUN] = {"run", "[FLAG…] [-- PROGRAM [ARGUMENT…]]", 0, MANY, CLI_NO_TIMEOUT, 0,
        "run one node in the foreground",
        "Settings are read from the configuration file, from WEFT_* environment variables and "
        "from --set; later ones take precedence. Exactly-once delivery requires the setting "
        "node.data_dir.\n\n"
        "On SIGTERM or Ctrl-C, the node finishes its pending work and leaves the cluster within "
        "8 seconds. A second signal makes it exit immediately.\n\n"
        "With a PROGRAM, the command starts it once the node is ready, with WEFT_NODE_SOCKET set. "
        "Signals then go to the program, and a second signal kills it. When the program exits, "
        "the node leaves, and the command exits with the program's code. Do not run long-lived "
        "voters in this way, because each exit of the program takes a voter away.",
        "weft run -s node.data_dir=weft-data"},
    [CLI_MEMBERS] = {"members", "", 0, 0, 5000, BIT(CLI_WAIT) | BIT(CLI_WAIT_VOTERS),
        "list the members of the cluster",
        "LIVE shows whether a member is considered reachable, and HEARD how long ago its last "
        "heartbeat arrived. PHI rises while a member is silent; above the setting gossip.phi, "
        "the member is declared dead. SYN is the gossip protocol version that this node uses "
        "with the member, and KEYS is its number of KV entries.\n\n"
        "With --wait, the command waits indefinitely unless you also give --timeout. After a "
        "timeout, it prints the members that it knows and exits with code 5.\n\n"
        "--wait-voters waits in the same way for the nodes that decide commits. A cluster of "
        "three or four nodes has three voters, and a larger cluster has five.",
        "weft members --wait 3 --timeout 30s"},
    [CLI_STAGES] = {"stages", "[STAGE]", 0, 1, 10000, 0,
        "show the progress and faults of all stages and groups",
        "Queries all nodes twice, about a second apart, and prints a row for each stage of the "
        "cluster. If a stage is behind, failing or stalled, the cause follows the table. With "
        "STAGE, it also prints a row for each sink and each named source of that stage.\n\n"
        "Groups have a table of their own, and STAGE may be the name of a group. If a group is "
        "waiting, the cause and a row for each of its members follow.\n\n"
        "The backlog is the number of committed batches that programs have not finished. A "
        "question mark means that a value is unknown. The exit code is 1 if STAGE does not exist; "
        "a fault of a stage does not change the exit code.",
        "weft stages"},
    [CLI_INFO] = {"info", "", 0, 0, 5000, BIT(CLI_CHECKPOINTS) | BIT(CLI_NODE),
        "show a node's status, stages and counters",
        "",
        "weft info -o json"},
    [CLI_KV_GET] = {"kv get", "KEY", 1, 1, 5000, BIT(CLI_NODE),
        "print the value of a KV entry",
        "Reads an entry of this node, or of another node with --node. If that node is dead, "
        "this is its last known value. The exit code is 1 if the entry does not exist.",
        "weft kv get shuffle:addr"},
    [CLI_KV_SET] = {"kv set", "KEY VALUE|-", 2, 2, 5000, BIT(CLI_TTL) | BIT(CLI_KEEP),
        "create or change a KV entry of this node",
        "Each node writes its own entries, and all other nodes can read them. If VALUE is -, it "
        "is read from standard input, without the final line feed.\n\n"
        "An entry is not restored when its node restarts, unless it was last set with --keep.",
        "weft kv set colour blue --keep"},
    [CLI_KV_DEL] = {"kv del", "KEY", 1, 1, 5000, 0,
        "delete a KV entry of this node",
        "The exit code is 1 if the entry does not exist.",
        "weft kv del colour"},
    [CLI_KV_LS] = {"kv ls", "[PREFIX]", 0, 1, 5000,
        BIT(CLI_NODE) | BIT(CLI_ALL) | BIT(CLI_DEAD),
        "list the KV entries of one node or of all nodes",
        "Lists only this node's entries, unless you pass --node or --all. With PREFIX, only the "
        "entries whose names begin with it are listed.",
        "weft kv ls shuffle: --all"},
    [CLI_KV_WATCH] = {"kv watch", "[PREFIX]", 0, 1, CLI_NO_TIMEOUT,
        BIT(CLI_COUNT),
        "print KV entries as they change",
        "Prints the current entries whose names begin with PREFIX, and then every change, as "
        "one JSON object per line. The value is null if an entry was deleted or has expired, or "
        "if its node has gone.",
        "weft kv watch shuffle: --count 1"},
    [CLI_SEND] = {"send", "STAGE [FILE…]", 1, MANY, CLI_NO_TIMEOUT,
        BIT(CLI_SINKS) | BIT(CLI_KEY_FIELD) | BIT(CLI_DELIMITER) |
            BIT(CLI_CSV) | BIT(CLI_ESCAPE) | BIT(CLI_HEADER) | BIT(CLI_SKIP_LINES) | BIT(CLI_JSON) | BIT(CLI_NULL) |
            BIT(CLI_SKIP_LONG) | BIT(CLI_RAW) | BIT(CLI_TO) | BIT(CLI_NAME) | BIT(CLI_FROM) | BIT(CLI_FOLLOW) |
            BIT(CLI_INCLUDE) | BIT(CLI_BINARY) | BIT(CLI_ROTATED) | BIT(CLI_SKIP_BAD) | BIT(CLI_ACCEPT_GAP) |
            BIT(CLI_JOIN_LINES) | BIT(CLI_LISTEN) | BIT(CLI_TOKEN_FILE),
        "send records to a stage, distributed by key",
        "A stage is a named stream of records. This command is a source of STAGE: it sends each "
        "line as one record, and records with the same key go to the same sink (see weft "
        "recv). It reads standard input if FILE is missing or is -. Input in gzip or zstd "
        "format is decompressed, and a line may be up to 16 MiB long.\n\n"
        "The command first waits for a sink; --timeout limits that wait. It exits with code 0 "
        "when every record is committed or, if the sinks are at-most-once, acknowledged.\n\n"
        "The key is the whole line, unless you select a field with --key-field or --json. A key "
        "may combine several fields, as in --csv --key-field city,year or --json "
        "user.name,year. Column names are looked up in the first line of each file, and every "
        "sink receives that header. Lines that lack the key field get an empty key and are "
        "counted. If all lines lack it, the command fails.\n\n"
        "With --to, all records go to the at-most-once sink on that node, whatever their keys.\n\n"
        "With --name, you can run a failed command again on any node. It verifies and skips the "
        "part of the input that is already committed, and sends the rest. It refuses an input "
        "that has changed other than by growing.\n\n"
        "With --follow and --name, it follows FILE as tail -F does, and sends each line exactly "
        "once, also across rotations and crashes. It never changes the file. For a log with "
        "dated names, FILE may be a quoted pattern. Each log needs its own follower.\n\n"
        "With --from, it sends each file in DIR exactly once and then deletes the file. "
        "Temporary files such as *.part and *.tmp are left alone, and a file that is not text is "
        "refused. Add --follow to wait for new files.\n\n"
        "With --listen, the body of each POST is one record, or one for each line if its content "
        "type is application/x-ndjson. The status 200 means that the records are committed, 4xx "
        "and 503 that none was sent, and 504 that the outcome is unknown. --timeout then limits "
        "each request (default: 15s).\n\n"
        "--name, --from and --listen require exactly-once sinks, such as weft recv --commit-to.",
        "printf 'red\\ngreen\\nred\\n' | weft send words"},
    [CLI_RECV] = {"recv", "STAGE", 1, 1, CLI_NO_TIMEOUT,
        BIT(CLI_SOURCES) | BIT(CLI_FOLLOW) | BIT(CLI_NULL) | BIT(CLI_RAW) | BIT(CLI_SENDER) |
            BIT(CLI_MARKS) | BIT(CLI_COMMIT_TO) | BIT(CLI_SUFFIX) | BIT(CLI_WORKERS) | BIT(CLI_PARTITION) |
            BIT(CLI_COMMIT_INTERVAL),
        "receive this node's share of a stage's records",
        "This command is a sink of STAGE. It prints the records whose keys are assigned to this "
        "node, and exits when its sources (see weft send) have finished. With --follow, it "
        "keeps running while sources come and go. The exit code is 1 if "
        "a source was lost. --timeout limits the wait for the first source. Several sinks on "
        "one node share that node's keys.\n\n"
        "By default, delivery is at-most-once: records can be lost if a process crashes. With "
        "--commit-to it is exactly-once: each record appears in exactly one file. Files are "
        "named DIR/STAGE-EPOCH-NODE, where EPOCH is the number of the commit. After a crash, "
        "run the command again with the same DIR.\n\n"
        "For a job with several sources, give each one a new name with weft send --name, and "
        "list the names: --commit-to out --sources east-0412,west-0412. The exit code is then 0 "
        "only when all of them have finished. A single name of digits needs a trailing comma.\n\n"
        "Keys move to other sinks whenever a sink starts or stops. To prevent that, add "
        "--partition to --commit-to: a worker started with --partition 2/3 always receives the "
        "same third of the keys, on whichever node it runs, and the stage waits while it is "
        "away. Each partition needs its own DIR, which must move with its worker. A second "
        "worker for the same partition waits, and takes over when the first one stops.",
        "weft recv words | sort | uniq -c"},
    [CLI_PIPE] = {"pipe", "STAGE STAGE --dir DIR [FLAG…] -- PROGRAM [ARGUMENT…]", 3, MANY, CLI_NO_TIMEOUT,
        BIT(CLI_DIR) | BIT(CLI_SOURCES) | BIT(CLI_FOLLOW) | BIT(CLI_SINKS) | BIT(CLI_KEY_FIELD) |
            BIT(CLI_DELIMITER) | BIT(CLI_CSV) | BIT(CLI_ESCAPE) | BIT(CLI_HEADER) | BIT(CLI_JSON) |
            BIT(CLI_NULL) | BIT(CLI_SKIP_LONG) | BIT(CLI_MAX_BYTES) | BIT(CLI_OK_EXIT) |
            BIT(CLI_MAX_FAILURES) | BIT(CLI_PARTITION) | BIT(CLI_COMMIT_INTERVAL),
        "process records with a program, from one stage to another",
        "Runs PROGRAM whenever records of the first stage are waiting on this node, with those "
        "records on standard input. Its output is sent to the second stage, which needs an "
        "exactly-once sink: weft recv --commit-to, another pipe, or a Python or C program that "
        "reads batches. The flags that select a key apply to this output.\n\n"
        "PROGRAM keeps no state between runs. If it fails, it is run again with the same "
        "records. For each record, the output of exactly one run is committed, but the side "
        "effects of PROGRAM can repeat.\n\n"
        "Pending input and output are stored in the directory given by --dir, which is "
        "required. After a crash, run the command again with the same directory.\n\n"
        "With --partition, the pipe always receives the same keys of the first stage, as "
        "described in weft recv --help.\n\n"
        "The example reads lines of the form order,customer,amount and writes partial sums. The "
        "customer is the key of the output, so all sums for one customer reach the same sink, "
        "which can add them up.",
        "weft pipe orders totals --dir pipe-state --csv --key-field 1 -- awk -F, '{ n[$2] += $3 "
        "} END { for (c in n) printf \"%s,%.2f\\n\", c, n[c] }'"},
    [CLI_OWNER] = {"owner", "STAGE KEY", 2, 2, 5000, 0,
        "show the partition and the node that receive a key",
        "KEY is the decoded value of the key field, without quotes or escapes. Join the fields of "
        "a compound key with the byte 0x1F. The partition of a key is its XXH3-64 hash modulo the "
        "number of partitions, so it never changes. In a stage without partitions, the key can "
        "move to another node whenever a sink starts or stops.\n\n"
        "The exit code is 1 if the cluster knows no partitions and no sinks of the stage.",
        "weft owner orders alice"},
    [CLI_FORGET_SOURCE] = {"forget source", "STAGE NAME", 2, 2, 10000, 0,
        "make the cluster forget a named source's progress",
        "The next weft send --name NAME starts at the beginning of its input. Records that were "
        "committed under the name stay committed, so sending them again duplicates them. A job "
        "that is waiting for the name fails, unless the name begins again before the job ends.\n\n"
        "The exit code is 1 if the name does not exist or a running source uses it. To list all "
        "names, run weft info -o json.",
        "weft forget source orders import"},
    [CLI_FORGET_PARTITION] = {"forget partition", "STAGE I", 2, 2, 10000, 0,
        "accept the loss of a partition's directory",
        "A worker is refused if its directory lacks the latest records of its partition. After "
        "this command, partition I of the stage can start with a new or outdated directory. "
        "Records that were committed to the lost directory are not sent again.\n\n"
        "The exit code is 1 if the partition does not exist or a worker holds it.",
        "weft forget partition orders 2"},
    [CLI_FORGET_STAGE] = {"forget stage", "STAGE", 1, 1, 10000, 0,
        "make the cluster forget a stage's partitions",
        "Afterwards the stage can be used with another number of partitions, or with none. First "
        "let its sources finish, and stop all its workers. Keys will belong to other partitions, "
        "so redistribute your workers' state and give them new directories. The progress of "
        "named sources is kept. The command also removes the backlogs and errors that stopped "
        "programs of the stage have reported. If the stage's PostgreSQL workers have stopped, "
        "the stage gives up their tables, so that other sinks may take over.\n\n"
        "The exit code is 1 if there is nothing to forget, or if a worker holds a partition.",
        "weft forget stage orders"},
    [CLI_BARRIER] = {"barrier", "", 0, 0, 12000, 0,
        "take a checkpoint of the cluster, and wait for the result",
        "A checkpoint is one consistent point in the streams of the nodes that take part. You "
        "do not need this command for exactly-once delivery, which commits automatically.\n\n"
        "You can run it on any node. Requests that arrive during a checkpoint share the next "
        "one. The default timeout is the setting checkpoint.align_timeout plus 4 seconds. The "
        "exit code is 0 if the checkpoint was committed, 1 if it was aborted, and 5 if the "
        "result is unknown or the command timed out.\n\n"
        "If one node makes checkpoint.patience checkpoints in a row fail, usually because its "
        "sink is paused, the next checkpoint excludes that node, and the output names it. "
        "Sources that have unacknowledged records for it then fail.",
        "weft barrier"},
    [CLI_HEALTH] = {"health", "[STAGE]", 0, 1, 5000, 0,
        "check whether the node is ready",
        "The exit code is 0 if the node is ready, 1 if it is not, and 3 if it does not answer. "
        "A node can be ready while it is alone; to wait for other nodes, use weft members "
        "--wait.\n\n"
        "With STAGE, the same program must also have been this node's peer of that stage for 10 "
        "seconds, and a node with seeds must have met another node. Use this check to stop the "
        "rollout of a broken program.\n\n"
        "The output also reports when the node cannot take part in exactly-once commits, for "
        "example because its disk is full. That does not change the exit code.",
        "weft health && echo ready"},
    [CLI_LEAVE] = {"leave", "", 0, 0, 10000, 0,
        "stop the node gracefully",
        "The node finishes its pending work, leaves the cluster and exits. The command returns "
        "when the node has exited.",
        "weft leave"},
    [CLI_FORGET_NODE] = {"forget node", "ID...", 1, MANY, 30000, BIT(CLI_FORCE),
        "give up nodes that are lost for good",
        "Exactly-once commits need a majority of the voters, which weft info lists. This "
        "command removes absent nodes, given by id or name, from that list. "
        "You rarely need it, because the cluster "
        "replaces a lost voter by itself if it has a majority and three running nodes. If fewer "
        "than three remain, the leader becomes the only voter.\n\n"
        "If the majority is lost, list every absent voter and add --force. The running nodes "
        "then resume from the latest commit that one of them knows. Later commits are lost, so "
        "records can be missing or duplicated. Force a recovery only if the absent nodes are "
        "not running anywhere, and empty their node.data_dir before you start them again.\n\n"
        "It is safe to repeat the command. The exit code is 1 if a listed node is running, or "
        "if the majority is lost and --force is missing.",
        "weft forget node 7"},
    [CLI_SIM] = {"sim", "FILE", 1, 1, CLI_NO_TIMEOUT,
        BIT(CLI_SEED) | BIT(CLI_RUNS) | BIT(CLI_UNTIL) | BIT(CLI_ONLY) |
            BIT(CLI_TRACE),
        "simulate a cluster and its failures",
        "FILE is a scenario, which describes the nodes, their network, and events such as "
        "crashes. Use --config and --set to simulate your own settings; the environment and "
        "/etc/weft/weft.ini are not read.\n\n"
        "The same scenario, settings and seed always produce the same output. Exit code 1 means "
        "that the simulation found a bug in Weft, and the output includes a command that "
        "reproduces it.",
        "printf '[scenario]\\nnodes=3\\nduration=1m\\n[events]\\nat=30s kill 2\\n' | weft sim "
        "/dev/stdin"},
    [CLI_KEYS_GEN] = {"keys gen", "", 0, 0, CLI_NO_TIMEOUT, 0,
        "generate a cluster key for encrypting traffic between nodes",
        "Copy the file to every node, and set security.key_file to its path.",
        "weft keys gen > weft.key"},
    [CLI_KEYS_LIST] = {"keys list", "", 0, 0, 5000, 0,
        "list the fingerprints of the cluster keys",
        "For each cluster key, shows how many nodes encrypt with it, only decrypt with it, or "
        "lack it.",
        "weft keys list"},
    [CLI_KEYS_ADD] = {"keys add", "FILE", 1, 1, 30000, 0,
        "install the cluster keys in a file on all nodes",
        "Nodes accept traffic that is encrypted with the new key, but do not encrypt with it "
        "until you run weft keys use. A node that is alone because it lacked the key uses it at "
        "once. Nodes store their keys in node.data_dir, which from then on takes precedence over "
        "security.key_file. If FILE is -, it reads standard input.",
        "weft keys add new.key"},
    [CLI_KEYS_USE] = {"keys use", "FINGERPRINT", 1, 1, 30000, 0,
        "make all nodes encrypt with a cluster key",
        "Every live node must already have the key. Nodes can still decrypt with their other "
        "keys. To see the fingerprints, run weft keys list.",
        "weft keys use 3fa9c0de3fa9c0de"},
    [CLI_KEYS_REMOVE] = {"keys remove", "FINGERPRINT", 1, 1, 30000, 0,
        "remove a cluster key from all nodes",
        "The key cannot be removed while a live node encrypts with it. A node that is down and "
        "has only this key will be unable to rejoin. To see the fingerprints, run weft keys "
        "list.",
        "weft keys remove 3fa9c0de3fa9c0de"},
    [CLI_KEYS_ROTATE] = {"keys rotate", "[FILE]", 0, 1, 60000, 0,
        "replace the cluster key while the cluster is running",
        "Generates a new key, installs it on all nodes, switches to it, and removes all other "
        "keys. No record is lost. With FILE, it installs the keys in that file instead, and "
        "switches to the first of them. If FILE is -, it reads standard input.",
        "weft keys rotate"},
    [CLI_CHECK_CONFIG] = {"check-config", "[FILE]", 0, 1, CLI_NO_TIMEOUT,
        BIT(CLI_SHOW) | BIT(CLI_RESOLVE),
        "check a node's configuration for errors",
        "Checks FILE, or the settings that weft run would use. Each error is printed on one "
        "line, with its location. The exit code is 78 if there are errors.",
        "weft check-config --show"},
    [CLI_VERSION] = {"version", "", 0, 0, CLI_NO_TIMEOUT, BIT(CLI_VERBOSE) | BIT(CLI_LICENSES),
        "print the version of Weft",
        "",
        "weft version --verbose"},
};
/* clang-format on */
