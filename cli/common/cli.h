/* Command-line parser: the verb, its flags and its arguments.
 *
 * Two tables (cli_verbs.c and cli_flags.c) describe every verb and every flag, and drive the
 * parser, the error messages and the help. Flags may appear before or after the verb and its
 * arguments, and `--` ends them. A usage error is reported in one sentence that suggests the
 * nearest valid name.
 *
 * No allocation: texts are borrowed from argv, whose pointers are reordered so that the
 * arguments are consecutive. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "api/request.h"
#include "base/error.h"
#include "conf/conf.h"

enum cli_verb_id {
    CLI_DEV,
    CLI_RUN,
    CLI_MEMBERS,
    CLI_STAGES,
    CLI_INFO,
    CLI_KV_GET,
    CLI_KV_SET,
    CLI_KV_DEL,
    CLI_KV_LS,
    CLI_KV_WATCH,
    CLI_SEND,
    CLI_RECV,
    CLI_PIPE,
    CLI_OWNER,
    CLI_FORGET_SOURCE,
    CLI_FORGET_PARTITION,
    CLI_FORGET_STAGE,
    CLI_BARRIER,
    CLI_HEALTH,
    CLI_LEAVE,
    CLI_FORGET_NODE,
    CLI_SIM,
    CLI_KEYS_GEN,
    CLI_KEYS_LIST,
    CLI_KEYS_ADD,
    CLI_KEYS_USE,
    CLI_KEYS_REMOVE,
    CLI_KEYS_ROTATE,
    CLI_CHECK_CONFIG,
    CLI_VERSION,
    CLI_VERBS,
};

enum cli_flag_id {
    CLI_CONFIG,
    CLI_SET,
    CLI_SOCKET,
    CLI_OUTPUT,
    CLI_TIMEOUT,
    CLI_QUIET,
    CLI_HELP,
    CLI_PROGRAM_VERSION,
    CLI_WAIT,
    CLI_WAIT_VOTERS,
    CLI_NODE,
    CLI_TTL,
    CLI_KEEP,
    CLI_ALL,
    CLI_DEAD,
    CLI_COUNT,
    CLI_SINKS,
    CLI_KEY_FIELD,
    CLI_DELIMITER,
    CLI_CSV,
    CLI_ESCAPE,
    CLI_HEADER,
    CLI_SKIP_LINES,
    CLI_JSON,
    CLI_SOURCES,
    CLI_FOLLOW,
    CLI_WORKERS,
    CLI_NULL,
    CLI_SKIP_LONG,
    CLI_BINARY,
    CLI_RAW,
    CLI_TO,
    CLI_SENDER,
    CLI_MARKS,
    CLI_COMMIT_TO,
    CLI_COMMIT_INTERVAL,
    CLI_SUFFIX,
    CLI_PARTITION,
    CLI_NAME,
    CLI_FROM,
    CLI_INCLUDE,
    CLI_ROTATED,
    CLI_SKIP_BAD,
    CLI_ACCEPT_GAP,
    CLI_JOIN_LINES,
    CLI_LISTEN,
    CLI_TOKEN_FILE,
    CLI_NODES,
    CLI_DIR,
    CLI_DIRECT_OUTPUT,
    CLI_MAX_BYTES,
    CLI_OK_EXIT,
    CLI_MAX_FAILURES,
    CLI_CHECKPOINTS,
    CLI_FORCE,
    CLI_SHOW,
    CLI_RESOLVE,
    CLI_VERBOSE,
    CLI_LICENSES,
    CLI_SEED,
    CLI_RUNS,
    CLI_UNTIL,
    CLI_ONLY,
    CLI_TRACE,
    CLI_FLAGS,
};

enum {
    CLI_SETS_MAX = 64, /* how often --set may be given */
    CLI_LISTS = 3, /* The number of flags whose repeated values are joined. */
    CLI_LIST_BYTES = 17 << 10, /* The longest list of sources fits. */
    CLI_RULES_MAX = 8,
    CLI_CODES = 256, /* The number of exit codes. */
    CLI_DEV_NODES_MAX = 16,
    CLI_NO_TIMEOUT = 0, /* no timeout */
};

/* How a flag's value is read. */
enum cli_kind {
    CLI_NOTHING, /* the flag has no value */
    CLI_TEXT,
    CLI_PATH, /* A path or a pattern. An empty one is usually a shell variable that is not set. */
    CLI_NUMBER, /* decimal, between the bounds */
    CLI_FIELD, /* a number between the bounds; for a name or a list, the number is 0 */
    CLI_DURATION, /* `250ms`, `5s`; the number is in ms */
    CLI_SIZE, /* `64MiB`, `2G`; the number is in bytes */
    CLI_BYTE, /* a single-byte character, or `\t` */
    CLI_FORMAT, /* `text` or `json`; the number is 1 for json */
    CLI_EXIT_CODES, /* see cli_read_exit_codes */
    CLI_FILE_SUFFIX, /* `.csv` */
    CLI_FRACTION, /* see cli_read_partition */
};

struct cli_flag {
    char letter; /* The short form, or 0 if there is none. */
    const char *name; /* without its dashes */
    /* The value's placeholder in the help, or NULL if the flag takes no value. */
    const char *value;
    enum cli_kind kind;
    uint64_t min; /* bounds for CLI_NUMBER and CLI_FIELD */
    uint64_t max;
    /* The flags that must be given with this one, and those that must not. An unused place is 0,
     * so CLI_CONFIG cannot be listed. */
    enum cli_flag_id needs[CLI_RULES_MAX];
    enum cli_flag_id excludes[CLI_RULES_MAX];
};

struct cli_value {
    bool given;
    uint64_t number; /* The parsed value. It is 0 for an absent flag, CLI_NOTHING and CLI_TEXT. */
    const char *text; /* The value as the user wrote it. */
};

struct cli {
    bool has_verb; /* This is false if only --help or --version was given. */
    enum cli_verb_id verb;
    const char *group; /* What --help asks about: a group such as "kv", a topic, or NULL. */
    struct cli_value flag[CLI_FLAGS];
    const char *sets[CLI_SETS_MAX];
    size_t sets_count;
    char lists[CLI_LISTS][CLI_LIST_BYTES]; /* The texts of flags whose values were joined. */
    char **arguments;
    size_t arguments_count;
    struct request request; /* The arguments, in the fields that their kinds select. */
    /* settings_apply sets these two fields for every command that needs a node. */
    char socket[CONF_SOCKET_BYTES];
    uint64_t align_timeout_ms;
};

/* Parses main's `argv`. Returns ERR_INVALID with a message for a usage error. With --help,
 * required arguments may be missing. */
int cli_parse(struct cli *cli, int argc, char **argv, struct error *err);

/* True if the value of a CLI_FIELD is a list of numbers. */
bool cli_is_number_list(const struct cli_value *value);

/* Parses the value I/N of --partition. Returns false, and stores nothing, if it is absent or
 * invalid. */
bool cli_read_partition(const struct cli_value *value, uint32_t *index, uint32_t *count);

/* Marks each code in the value of --ok-exit. Returns false if the list is malformed. */
bool cli_read_exit_codes(const struct cli_value *value, bool is_listed[static CLI_CODES]);

/* Returns true if the command has --wait or --wait-voters. */
bool cli_waits_for_cluster(const struct cli *cli);

/* Returns the value of --timeout, or the verb's default. */
uint64_t cli_timeout_ms(const struct cli *cli);

/* Returns the number of sources after which the input ends, or 0 if it never ends. */
uint32_t cli_sources(const struct cli *cli);

/* Returns the value of --sources if that is a list of names, and otherwise NULL. */
const char *cli_source_names(const struct cli *cli);

bool cli_is_json(const struct cli *cli);

/* Returns the help on a subject that is not a command, such as "peers", or NULL. */
const char *cli_help_topic(const char *name);

/* Prints the help for the program, a topic, a group of verbs, or one verb. */
void cli_help(const struct cli *cli, FILE *out);

extern const struct cli_flag cli_flags[CLI_FLAGS];
