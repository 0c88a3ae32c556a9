/* The table of flags. Their descriptions are in cli/commands.mdoc. */
#include "cli/common/cli.h"

#include "shuffle/wire/wire.h"

enum {
    /* The highest value of gossip.members_max, plus the node itself. */
    MEMBERS_MAX = 65535 + 1,
    VOTERS_MAX = 5, /* The highest value of checkpoint.voters_max. */
};

/* clang-format off */
const struct cli_flag cli_flags[CLI_FLAGS] = {
    [CLI_CONFIG] = {'c', "config", "FILE", CLI_PATH, 0, 0},
    [CLI_SET] = {'s', "set", "SECTION.NAME=VALUE", CLI_TEXT, 0, 0},
    [CLI_SOCKET] = {'S', "socket", "PATH", CLI_TEXT, 0, 0},
    [CLI_OUTPUT] = {'o', "output", "text|json", CLI_FORMAT, 0, 0},
    [CLI_TIMEOUT] = {0, "timeout", "DURATION", CLI_DURATION, 0, 0},
    [CLI_QUIET] = {'q', "quiet", NULL, CLI_NOTHING, 0, 0},
    [CLI_HELP] = {'h', "help", NULL, CLI_NOTHING, 0, 0},
    [CLI_PROGRAM_VERSION] = {'v', "version", NULL, CLI_NOTHING, 0, 0},
    [CLI_WAIT] = {0, "wait", "N", CLI_NUMBER, 1, MEMBERS_MAX},
    [CLI_WAIT_VOTERS] = {0, "wait-voters", "N", CLI_NUMBER, 1, VOTERS_MAX},
    [CLI_NODE] = {0, "node", "ID", CLI_FIELD, 1, UINT64_MAX},
    [CLI_TTL] = {0, "ttl", NULL, CLI_NOTHING, 0, 0},
    [CLI_KEEP] = {0, "keep", NULL, CLI_NOTHING, 0, 0},
    [CLI_ALL] = {0, "all", NULL, CLI_NOTHING, 0, 0},
    [CLI_DEAD] = {0, "dead", NULL, CLI_NOTHING, 0, 0},
    [CLI_COUNT] = {0, "count", "N", CLI_NUMBER, 1, UINT64_MAX},
    [CLI_SINKS] = {0, "sinks", "N", CLI_NUMBER, 1, SHUFFLE_SINKS_MAX},
    [CLI_KEY_FIELD] = {0, "key-field", "N|NAME", CLI_FIELD, 1, UINT32_MAX},
    [CLI_DELIMITER] = {0, "delimiter", "C", CLI_BYTE, 0, 0},
    [CLI_CSV] = {0, "csv", NULL, CLI_NOTHING, 0, 0},
    [CLI_ESCAPE] = {0, "escape", "C", CLI_BYTE, 0, 0},
    [CLI_HEADER] = {0, "header", NULL, CLI_NOTHING, 0, 0},
    [CLI_SKIP_LINES] = {0, "skip-lines", "N", CLI_NUMBER, 1, UINT32_MAX},
    [CLI_JSON] = {0, "json", "FIELD", CLI_TEXT, 0, 0},
    [CLI_SOURCES] = {0, "sources", "N|NAME,…", CLI_FIELD, 1, UINT32_MAX},
    [CLI_FOLLOW] = {0, "follow", NULL, CLI_NOTHING, 0, 0},
    [CLI_WORKERS] = {0, "workers", "N", CLI_NUMBER, 1, 256},
    [CLI_NULL] = {'0', "null", NULL, CLI_NOTHING, 0, 0},
    [CLI_SKIP_LONG] = {0, "skip-long", NULL, CLI_NOTHING, 0, 0},
    [CLI_BINARY] = {0, "binary", NULL, CLI_NOTHING, 0, 0},
    [CLI_RAW] = {0, "raw", NULL, CLI_NOTHING, 0, 0},
    [CLI_TO] = {0, "to", "NODE", CLI_FIELD, 1, UINT64_MAX},
    [CLI_SENDER] = {0, "sender", NULL, CLI_NOTHING, 0, 0},
    [CLI_MARKS] = {0, "marks", NULL, CLI_NOTHING, 0, 0},
    [CLI_COMMIT_TO] = {0, "commit-to", "DIR", CLI_PATH, 0, 0},
    [CLI_COMMIT_INTERVAL] = {0, "commit-interval", "DURATION", CLI_DURATION, 0, 0},
    [CLI_SUFFIX] = {0, "suffix", "TEXT", CLI_TEXT, 0, 0},
    [CLI_PARTITION] = {0, "partition", "I/N", CLI_TEXT, 0, 0},
    [CLI_NAME] = {0, "name", "NAME", CLI_TEXT, 0, 0},
    [CLI_FROM] = {0, "from", "DIR", CLI_PATH, 0, 0},
    [CLI_INCLUDE] = {0, "include", "PATTERN", CLI_PATH, 0, 0},
    [CLI_ROTATED] = {0, "rotated", "PATTERN", CLI_PATH, 0, 0},
    [CLI_SKIP_BAD] = {0, "skip-bad", NULL, CLI_NOTHING, 0, 0},
    [CLI_ACCEPT_GAP] = {0, "accept-gap", NULL, CLI_NOTHING, 0, 0},
    [CLI_JOIN_LINES] = {0, "join-lines", NULL, CLI_NOTHING, 0, 0},
    [CLI_LISTEN] = {0, "listen", "IP:PORT", CLI_TEXT, 0, 0},
    [CLI_TOKEN_FILE] = {0, "token-file", "FILE", CLI_PATH, 0, 0},
    [CLI_NODES] = {0, "nodes", "N", CLI_NUMBER, 1, CLI_DEV_NODES_MAX},
    [CLI_DIR] = {0, "dir", "DIR", CLI_PATH, 0, 0},
    [CLI_DIRECT_OUTPUT] = {0, "direct-output", NULL, CLI_NOTHING, 0, 0},
    [CLI_MAX_BYTES] = {0, "max-bytes", "SIZE", CLI_SIZE, 0, 0},
    [CLI_OK_EXIT] = {0, "ok-exit", "CODE,…", CLI_TEXT, 0, 0},
    [CLI_MAX_FAILURES] = {0, "max-failures", "N", CLI_NUMBER, 1, UINT32_MAX},
    [CLI_CHECKPOINTS] = {0, "checkpoints", NULL, CLI_NOTHING, 0, 0},
    [CLI_FORCE] = {0, "force", NULL, CLI_NOTHING, 0, 0},
    [CLI_SHOW] = {0, "show", NULL, CLI_NOTHING, 0, 0},
    [CLI_RESOLVE] = {0, "resolve", NULL, CLI_NOTHING, 0, 0},
    [CLI_VERBOSE] = {0, "verbose", NULL, CLI_NOTHING, 0, 0},
    [CLI_LICENSES] = {0, "licenses", NULL, CLI_NOTHING, 0, 0},
    [CLI_SEED] = {0, "seed", "N", CLI_NUMBER, 0, UINT64_MAX},
    [CLI_RUNS] = {0, "runs", "N", CLI_NUMBER, 1, 10000},
    [CLI_UNTIL] = {0, "until", "DURATION", CLI_DURATION, 0, 0},
    [CLI_ONLY] = {0, "only", "NODES", CLI_TEXT, 0, 0},
    [CLI_TRACE] = {0, "trace", NULL, CLI_NOTHING, 0, 0},
};
/* clang-format on */

bool cli_is_json(const struct cli *cli)
{
    return cli->flag[CLI_OUTPUT].number == 1;
}
