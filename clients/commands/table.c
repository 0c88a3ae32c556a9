/* The tables of commands and flags, and the help that is printed from them. */
#include "clients/commands/cli.h"

#include <assert.h>
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/format.h"
#include "base/text/xmalloc.h"
#include "shuffle/wire/wire.h"

enum {
    MANY = 1 << 20, /* no limit but the system's */
    /* The highest value of gossip.members_max, plus the node itself. */
    MEMBERS_MAX = 65535 + 1,
    VERB_COLUMN = 14, /* width of a command's name in the help */
    FLAG_COLUMN = 28, /* width of a flag and its value */
};

#define BIT(flag) (UINT64_C(1) << (flag))

static_assert(CLI_FLAGS <= 64, "a verb's flags are bits of one word");

/* clang-format off */
const struct cli_flag cli_flags[CLI_FLAGS] = {
    [CLI_CONFIG] = {'c', "config", "FILE", CLI_TEXT, 0, 0, "INI file (else $WEFT_CONFIG, /etc/weft/weft.ini)"},
    [CLI_SET] = {'s', "set", "SECTION.KEY=VALUE", CLI_TEXT, 0, 0, "one setting; repeatable, overrides all others"},
    [CLI_SOCKET] = {'S', "socket", "PATH", CLI_TEXT, 0, 0, "the socket (else $WEFT_NODE_SOCKET, node.socket)"},
    [CLI_OUTPUT] = {'o', "output", "text|json", CLI_FORMAT, 0, 0, "text for people, json for programs"},
    [CLI_TIMEOUT] = {0, "timeout", "DURATION", CLI_DURATION, 0, 0, "how long to wait: 250ms, 5s, 10m"},
    [CLI_QUIET] = {'q', "quiet", NULL, CLI_NOTHING, 0, 0, "no progress line or notices; warnings remain"},
    [CLI_HELP] = {'h', "help", NULL, CLI_NOTHING, 0, 0, "this help; after a command, the help of it"},
    [CLI_PROGRAM_VERSION] = {'v', "version", NULL, CLI_NOTHING, 0, 0, "the version of weft"},
    [CLI_WAIT] = {0, "wait", "N", CLI_NUMBER, 1, MEMBERS_MAX, "wait until N members are live and active"},
    [CLI_NODE] = {0, "node", "ID", CLI_NUMBER, 1, UINT64_MAX, "read the keys of that node"},
    [CLI_TTL] = {0, "ttl", NULL, CLI_NOTHING, 0, 0, "delete the key after tombstone_grace"},
    [CLI_KEEP] = {0, "keep", NULL, CLI_NOTHING, 0, 0, "store the key in node.data_dir"},
    [CLI_ALL] = {0, "all", NULL, CLI_NOTHING, 0, 0, "keys of all live members"},
    [CLI_DEAD] = {0, "dead", NULL, CLI_NOTHING, 0, 0, "with --all: of dead members too"},
    [CLI_COUNT] = {0, "count", "N", CLI_NUMBER, 1, UINT64_MAX, "end after N lines"},
    [CLI_SINKS] = {0, "sinks", "N", CLI_NUMBER, 1, SHUFFLE_SINKS_MAX, "wait until N nodes have a sink (1)"},
    [CLI_KEY_FIELD] = {0, "key-field", "N|NAME", CLI_FIELD, 1, UINT32_MAX, "field with the key, from 1 (else: the whole line)"},
    [CLI_DELIMITER] = {0, "delimiter", "C", CLI_BYTE, 0, 0, "character between fields (tab; with --csv: comma)"},
    [CLI_CSV] = {0, "csv", NULL, CLI_NOTHING, 0, 0, "fields may be quoted, and contain line ends"},
    [CLI_ESCAPE] = {0, "escape", "C", CLI_BYTE, 0, 0, "with --csv: the character after C is text (MySQL: \\)"},
    [CLI_HEADER] = {0, "header", NULL, CLI_NOTHING, 0, 0, "with --csv and numbers: the first line is a header"},
    [CLI_SKIP_LINES] = {0, "skip-lines", "N", CLI_NUMBER, 1, UINT32_MAX, "leave out the first N lines of each file, as titles"},
    [CLI_JSON] = {0, "json", "FIELD", CLI_TEXT, 0, 0, "lines are JSON objects, with the key in FIELD"},
    [CLI_SOURCES] = {0, "sources", "N", CLI_NUMBER, 1, UINT32_MAX, "end when N sources have ended (1)"},
    [CLI_FOLLOW] = {0, "follow", NULL, CLI_NOTHING, 0, 0, "wait for more sources, or for more files of --from"},
    [CLI_WORKERS] = {0, "workers", "N", CLI_NUMBER, 1, 256, "exactly N sinks share this node's keys, so that none moves"},
    [CLI_NULL] = {'0', "null", NULL, CLI_NOTHING, 0, 0, "records end with NUL instead of line feed"},
    [CLI_SKIP_LONG] = {0, "skip-long", NULL, CLI_NOTHING, 0, 0, "skip lines that are too long, and count them"},
    [CLI_RAW] = {0, "raw", NULL, CLI_NOTHING, 0, 0, "stage laminar: binary records instead of lines"},
    [CLI_TO] = {0, "to", "ID", CLI_NUMBER, 1, UINT64_MAX, "with --raw: the LaminarDB node to send to"},
    [CLI_MARKS] = {0, "marks", NULL, CLI_NOTHING, 0, 0, "report each checkpoint and the records before it"},
    [CLI_COMMIT_TO] = {0, "commit-to", "DIR", CLI_TEXT, 0, 0, "write files, one for each committed epoch"},
    [CLI_SUFFIX] = {0, "suffix", "TEXT", CLI_TEXT, 0, 0, "with --commit-to: append TEXT, such as .csv, to file names"},
    [CLI_NAME] = {0, "name", "NAME", CLI_TEXT, 0, 0, "resume after the records committed under this name"},
    [CLI_FROM] = {0, "from", "DIR", CLI_TEXT, 0, 0, "send the files of DIR; each is removed when it is committed"},
    [CLI_INCLUDE] = {0, "include", "PATTERN", CLI_TEXT, 0, 0, "with --from: only the files that match, such as '*.csv'"},
    [CLI_NODES] = {0, "nodes", "N", CLI_NUMBER, 1, CLI_DEV_NODES_MAX, "number of nodes in a new cluster (default: 3)"},
    [CLI_DIR] = {0, "dir", "DIR", CLI_TEXT, 0, 0, "directory in which the command keeps its state"},
    [CLI_MAX_BYTES] = {0, "max-bytes", "SIZE", CLI_SIZE, 0, 0, "limit of --dir; input waits when it is full (4GiB)"},
    [CLI_OK_EXIT] = {0, "ok-exit", "N,N,…", CLI_TEXT, 0, 0, "exit codes that mean success, in addition to 0 (grep: 1)"},
    [CLI_MAX_FAILURES] = {0, "max-failures", "N", CLI_NUMBER, 1, UINT32_MAX, "after N failed runs, set their input aside and continue"},
    [CLI_CHECKPOINTS] = {0, "checkpoints", NULL, CLI_NOTHING, 0, 0, "the latest 64 checkpoints, step by step"},
    [CLI_SHOW] = {0, "show", NULL, CLI_NOTHING, 0, 0, "print the settings in force, each with its origin"},
    [CLI_VERBOSE] = {0, "verbose", NULL, CLI_NOTHING, 0, 0, "also the commit and the libraries"},
    [CLI_LICENSES] = {0, "licenses", NULL, CLI_NOTHING, 0, 0, "print the license notices of Weft and its libraries"},
    [CLI_SEED] = {0, "seed", "N", CLI_NUMBER, 0, UINT64_MAX, "seed of the first run, instead of the scenario's"},
    [CLI_RUNS] = {0, "runs", "N", CLI_NUMBER, 1, 10000, "number of runs, instead of the scenario's"},
    [CLI_UNTIL] = {0, "until", "DURATION", CLI_DURATION, 0, 0, "one run up to this time, with each node's state"},
    [CLI_ONLY] = {0, "only", "N,N,…", CLI_TEXT, 0, 0, "apply harmful events to these nodes only"},
    [CLI_TRACE] = {0, "trace", NULL, CLI_NOTHING, 0, 0, "one run, with all its events"},
};

const struct cli_verb cli_verbs[CLI_VERBS] = {
    [CLI_DEV] = {"dev", "", 0, 0, CLI_FOR_EVER, BIT(CLI_NODES) | BIT(CLI_DIR),
        "start a cluster on this machine, for trying Weft out",
        "The cluster needs no configuration, and runs until you press Ctrl-C. Its settings,\n"
        "data and logs are kept in DIR (default: weft-dev) and reused at the next start.\n"
        "Commands and libraries connect to node 1 by default. To use node 2, add\n"
        "-c weft-dev/2.ini to a command, or set WEFT_CONFIG to that file.",
        "weft dev --nodes 5"},
    [CLI_RUN] = {"run", "", 0, 0, CLI_FOR_EVER, 0,
        "run a node in the foreground",
        "On SIGTERM or Ctrl-C the node drains and leaves the cluster, within 8 seconds. A\n"
        "second signal ends it at once.",
        "weft run -s node.name=loom"},
    [CLI_MEMBERS] = {"members", "", 0, 0, 5000, BIT(CLI_WAIT),
        "list the members of the cluster",
        "With --wait the command waits without limit, unless --timeout is given. After a\n"
        "timeout it prints the members that are known, and the exit code is 5. It waits 2\n"
        "seconds for the socket of a node that has just started. SYN is the protocol\n"
        "version in which this node opens an exchange with the member; see\n"
        "gossip.protocol.",
        "weft members --wait 1 --timeout 30s"},
    [CLI_INFO] = {"info", "", 0, 0, 5000, BIT(CLI_CHECKPOINTS) | BIT(CLI_NODE),
        "show the state and the counters of the node",
        "", "weft info -o json"},
    [CLI_KV_GET] = {"kv get", "KEY", 1, 1, 5000, BIT(CLI_NODE),
        "print the value of a key",
        "Prints the value and a line feed. The exit code is 1 if there is no such key.",
        "weft kv get shuffle:addr"},
    [CLI_KV_SET] = {"kv set", "KEY VALUE|-", 2, 2, 5000, BIT(CLI_TTL) | BIT(CLI_KEEP),
        "write a key of this node",
        "`-` reads the value from standard input, without its last line feed. A key ends\n"
        "with its node. With --keep the node writes it again at its next start, until it is\n"
        "deleted or has a value without --keep.",
        "weft kv set colour blue --keep"},
    [CLI_KV_DEL] = {"kv del", "KEY", 1, 1, 5000, 0,
        "delete a key of this node",
        "The exit code is 1 if there is no such key.",
        "weft kv del colour"},
    [CLI_KV_LS] = {"kv ls", "[PREFIX]", 0, 1, 5000,
        BIT(CLI_NODE) | BIT(CLI_ALL) | BIT(CLI_DEAD),
        "list the keys of one node or of all",
        "", "weft kv ls shuffle: --all"},
    [CLI_KV_WATCH] = {"kv watch", "[PREFIX]", 0, 1, CLI_FOR_EVER,
        BIT(CLI_COUNT),
        "print keys as they change",
        "Prints the current keys, then each change, as one JSON object a line. A deleted\n"
        "key has the value null.",
        "weft kv watch shuffle: --count 1"},
    [CLI_SEND] = {"send", "STAGE [FILE…]", 1, MANY, CLI_FOR_EVER,
        BIT(CLI_SINKS) | BIT(CLI_KEY_FIELD) | BIT(CLI_DELIMITER) |
            BIT(CLI_CSV) | BIT(CLI_ESCAPE) | BIT(CLI_HEADER) | BIT(CLI_SKIP_LINES) | BIT(CLI_JSON) | BIT(CLI_NULL) |
            BIT(CLI_SKIP_LONG) | BIT(CLI_RAW) | BIT(CLI_TO) | BIT(CLI_NAME) | BIT(CLI_FROM) | BIT(CLI_FOLLOW) |
            BIT(CLI_INCLUDE),
        "send each line to the node that owns its key",
        "Reads standard input if there is no FILE, and for the file `-`. A line may have\n"
        "16 MiB, for sinks of earlier releases 256 KiB. --timeout limits the wait for sinks.\n"
        "The exit code is 0 if the sinks have acknowledged every record.\n"
        "With --csv, a NAME is looked up in the first line of each file. That header goes\n"
        "to every sink. With a number, the first line is a record, unless there is --header.\n"
        "A key may have several fields: --key-field city,year, or --json user.name,year.\n"
        "Lines without the key field have an empty key, and are counted; if no line has\n"
        "the field, the command fails. gzip and zstd input is decompressed.\n"
        "With --name, a failed command can be run again on any node. It verifies the part of\n"
        "the input that is already committed, skips it, and sends the rest. It refuses an\n"
        "input that differs. --from sends the files in DIR exactly once and removes them;\n"
        "names such as *.part and *.tmp are left alone. Both flags need recv --commit-to.",
        "tr -s ' ' '\\n' < /usr/share/common-licenses/GPL-3 | weft send words"},
    [CLI_RECV] = {"recv", "STAGE", 1, 1, CLI_FOR_EVER,
        BIT(CLI_SOURCES) | BIT(CLI_FOLLOW) | BIT(CLI_NULL) | BIT(CLI_RAW) |
            BIT(CLI_MARKS) | BIT(CLI_COMMIT_TO) | BIT(CLI_SUFFIX) | BIT(CLI_WORKERS),
        "receive the lines whose keys this node owns",
        "Ends when its sources have ended. --timeout limits the wait for the first one. The\n"
        "exit code is 1 if a source was lost. Several of them on one node share its keys.\n"
        "With --commit-to, each line is in exactly one of the files DIR/STAGE-EPOCH-NODE.\n"
        "After a crash, start the command again with the same DIR.",
        "weft recv words | sort | uniq -c"},
    [CLI_PIPE] = {"pipe", "STAGE STAGE -- PROGRAM [ARGUMENT…]", 3, MANY, CLI_FOR_EVER,
        BIT(CLI_DIR) | BIT(CLI_SOURCES) | BIT(CLI_FOLLOW) | BIT(CLI_SINKS) | BIT(CLI_KEY_FIELD) |
            BIT(CLI_DELIMITER) | BIT(CLI_CSV) | BIT(CLI_ESCAPE) | BIT(CLI_HEADER) | BIT(CLI_JSON) |
            BIT(CLI_NULL) | BIT(CLI_SKIP_LONG) | BIT(CLI_MAX_BYTES) | BIT(CLI_OK_EXIT) |
            BIT(CLI_MAX_FAILURES),
        "run a program between two stages, each record once",
        "Runs PROGRAM whenever records of the first stage are waiting on this node, with those\n"
        "records on standard input. Its output goes to the second stage, which is read by recv\n"
        "--commit-to or another pipe. The flags for keys apply to that output. If PROGRAM\n"
        "fails, it is run again with the same records, unless --max-failures sets them aside\n"
        "in DIR/failed. After a crash, start the command again with the same --dir.",
        "weft pipe orders totals --dir /var/lib/shop -- awk -F, '{ n[$2] += $3 } END { for (c in "
        "n) print c \",\" n[c] }'"},
    [CLI_FORGET_SOURCE] = {"forget source", "STAGE NAME", 2, 2, 10000, 0,
        "remove the name of a source from the cluster",
        "The next source with this name starts at the beginning of its input. Records that\n"
        "were committed under the name stay committed, so sending them again duplicates them.\n"
        "The exit code is 1 if the name does not exist or a running source uses it.\n"
        "weft info -o json lists all names.",
        "weft forget source orders import"},
    [CLI_BARRIER] = {"barrier", "", 0, 0, 12000, 0,
        "make a checkpoint of the cluster, and wait for it",
        "Works on any node. Requests that arrive during a checkpoint share the next one.\n"
        "The command waits for align_timeout and 4 seconds, unless --timeout is given.\n"
        "Exit code 0: committed. 1: aborted; the output names the reason. 5: unknown, or\n"
        "timed out.\n"
        "After checkpoint.patience consecutive failures caused by one node, the next\n"
        "checkpoint excludes it, and streams with unacknowledged records to it fail. A\n"
        "paused sink is the usual cause.",
        "weft barrier"},
    [CLI_HEALTH] = {"health", "", 0, 0, 5000, 0,
        "show whether the node is active and part of its cluster",
        "Exit code 0: ready. 1: not ready. 3: the node does not answer.",
        "weft health && echo ready"},
    [CLI_LEAVE] = {"leave", "", 0, 0, 10000, 0,
        "make the node drain and leave the cluster",
        "Returns when the node has ended.",
        "weft leave"},
    [CLI_SIM] = {"sim", "FILE", 1, 1, CLI_FOR_EVER,
        BIT(CLI_SEED) | BIT(CLI_RUNS) | BIT(CLI_UNTIL) | BIT(CLI_ONLY) |
            BIT(CLI_TRACE),
        "simulate a cluster in a scenario",
        "FILE contains the number of nodes, their network, and the events. --config and\n"
        "--set add the settings of your own nodes; no other settings are read. The same\n"
        "file, settings and seed give the same output, byte for byte. Exit code 1: a bug\n"
        "in Weft was found; the output has the command that reproduces it.",
        "printf '[scenario]\\nnodes=3\\nduration=1m\\n[events]\\nat=30s kill 2\\n' | weft sim "
        "/dev/stdin"},
    [CLI_KEYS_GEN] = {"keys gen", "", 0, 0, CLI_FOR_EVER, 0,
        "make a key for an encrypted cluster",
        "Every node needs a copy of the file, named by security.key_file.",
        "weft keys gen > weft.key"},
    [CLI_KEYS_LIST] = {"keys list", "", 0, 0, 5000, 0,
        "list the keys of the cluster by their fingerprints",
        "Shows how many nodes encrypt with each key, only decrypt with it, or lack it.",
        "weft keys list"},
    [CLI_KEYS_ADD] = {"keys add", "FILE", 1, 1, 30000, 0,
        "give all nodes the keys of a file",
        "The nodes store changed keys in data_dir, where they count more than the key file.",
        "weft keys add new.key"},
    [CLI_KEYS_USE] = {"keys use", "FINGERPRINT", 1, 1, 30000, 0,
        "make all nodes encrypt with a key",
        "Every live node must have the key. They still decrypt with the others.",
        "weft keys use 3fa9c0de3fa9c0de"},
    [CLI_KEYS_REMOVE] = {"keys remove", "FINGERPRINT", 1, 1, 30000, 0,
        "remove a key from all nodes",
        "No live node may encrypt with it. A node that is down and has no other key can no\n"
        "longer join.",
        "weft keys remove 3fa9c0de3fa9c0de"},
    [CLI_KEYS_ROTATE] = {"keys rotate", "", 0, 0, 60000, 0,
        "replace the key of the running cluster by a new one",
        "Adds a new key, uses it, and removes all others. No record is lost.",
        "weft keys rotate"},
    [CLI_CHECK_CONFIG] = {"check-config", "[FILE]", 0, 1, CLI_FOR_EVER,
        BIT(CLI_SHOW),
        "find every mistake in a configuration",
        "Prints one mistake a line, with file and line. The exit code is then 78.",
        "weft check-config --show"},
    [CLI_VERSION] = {"version", "", 0, 0, CLI_FOR_EVER, BIT(CLI_VERBOSE) | BIT(CLI_LICENSES),
        "print the version",
        "", "weft version --verbose"},
};
/* clang-format on */

/* `run` has nothing to time out, and `dev` writes its own settings. */
static uint64_t common_flags(enum cli_verb_id verb)
{
    const uint64_t all = BIT(CLI_HELP + 1) - 1;

    if (verb == CLI_DEV) {
        return BIT(CLI_SOCKET) | BIT(CLI_HELP);
    }
    return verb == CLI_RUN ? all & ~BIT(CLI_TIMEOUT) : all;
}

bool cli_verb_takes(enum cli_verb_id verb, enum cli_flag_id flag)
{
    return ((common_flags(verb) | cli_verbs[verb].flags) & BIT(flag)) != 0;
}

void cli_print_word(const char *text, FILE *out)
{
    size_t capacity = strlen(text) * FORMAT_ESCAPE_BYTES + 16;
    char *word = xmalloc(capacity);

    (void)fprintf(out, " %s", format_shell_word(text, word, capacity));
    free(word);
}

void cli_print_flags(const struct cli *cli, FILE *out)
{
    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        const struct cli_value *value = &cli->flag[id];
        size_t count = id == CLI_SET ? cli->sets_count : value->given;

        for (size_t i = 0; i < count; i++) {
            const char *text = id == CLI_SET ? cli->sets[i] : value->text;

            (void)fprintf(out, " --%s", cli_flags[id].name);
            if (cli_flags[id].kind != CLI_NOTHING) {
                cli_print_word(text, out);
            }
        }
    }
}

/* --- help --- */

/* Returns the example of the first one. */
static const char *print_verbs(FILE *out, const char *group)
{
    const char *example = NULL;

    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        const struct cli_verb *verb = &cli_verbs[id];

        if (strncmp(verb->name, group, strlen(group)) == 0) {
            (void)fprintf(
                    out, "  %-*s %s\n", VERB_COLUMN, verb->name, verb->summary);
            example = example == NULL ? verb->example : example;
        }
    }
    return example;
}

static void print_flag(FILE *out, const struct cli_flag *flag)
{
    char left[64];
    int width = 0;

    (void)snprintf(left, sizeof(left), "%c%c%s --%s%s%s",
            flag->letter == 0 ? ' ' : '-',
            flag->letter == 0 ? ' ' : flag->letter,
            flag->letter == 0 ? " " : ",", flag->name,
            flag->value == NULL ? "" : " ",
            flag->value == NULL ? "" : flag->value);
    for (const char *c = left; *c != '\0'; c++) {
        width += ((unsigned char)*c & 0xC0) != 0x80; /* characters, not bytes */
    }
    (void)fprintf(
            out, "  %s%*s %s\n", left, FLAG_COLUMN - width, "", flag->help);
}

/* The flags of a verb from `first` to `last`, below a heading if there are any. */
static void print_flags(FILE *out, enum cli_verb_id verb, const char *heading,
        enum cli_flag_id first, enum cli_flag_id last)
{
    for (enum cli_flag_id id = first; id <= last; id++) {
        if (cli_verb_takes(verb, id)) {
            (void)fputs(heading, out);
            heading = "";
            print_flag(out, &cli_flags[id]);
        }
    }
}

static void print_program(FILE *out)
{
    (void)fputs("Weft is a cluster node. It finds the other nodes, and sends "
                "each record to the\nnode that owns its key.\n\nusage: weft "
                "COMMAND [ARGUMENT…] [FLAG…]\n\n",
            out);
    (void)print_verbs(out, "");
    print_flags(out, CLI_MEMBERS,
            "\nFlags of every command, before or after its arguments; `--` "
            "ends them:\n\n",
            0, CLI_HELP);
    print_flag(out, &cli_flags[CLI_PROGRAM_VERSION]);
    (void)fputs(
            "\nExit codes: 0 done or yes, 1 failed or no, 2 wrong usage, 3 no "
            "node answers,\n5 timed out, 78 the configuration is wrong.\n\n"
            "example: weft members\n",
            out);
}

static void print_verb(FILE *out, enum cli_verb_id id)
{
    const struct cli_verb *verb = &cli_verbs[id];

    (void)fprintf(out, "usage: weft %s%s%s [FLAG…]\n\n%c%s.%s%s\n", verb->name,
            *verb->arguments == '\0' ? "" : " ", verb->arguments,
            toupper((unsigned char)verb->summary[0]), verb->summary + 1,
            *verb->detail == '\0' ? "" : "\n", verb->detail);
    print_flags(out, id, "\n", CLI_PROGRAM_VERSION, CLI_FLAGS - 1);
    print_flags(out, id, "\nFlags of every command:\n\n", 0, CLI_HELP);
    (void)fprintf(out, "\nexample: %s\n", verb->example);
}

void cli_help(const struct cli *cli, FILE *out)
{
    const char *example;

    if (cli->has_verb) {
        print_verb(out, cli->verb);
    } else if (cli->group != NULL) {
        (void)fprintf(out, "usage: weft %s COMMAND [ARGUMENT…] [FLAG…]\n\n",
                cli->group);
        example = print_verbs(out, cli->group);
        (void)fprintf(out, "\nexample: %s\n", example);
    } else {
        print_program(out);
    }
}
