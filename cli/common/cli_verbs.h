/* The table of commands.
 *
 * A row contains everything that the shared code needs to know about one command: how to parse it,
 * what to request from the node, and what it waits for. A row omits the fields that do not apply to
 * it, except for the texts of the help. The command's description is in cli/commands.mdoc. */
#pragma once

#include "api/request.h"
#include "cli/common/cli.h"
#include "cli/common/show.h"

/* The compiler reports a row that exceeds one of these sizes, and each can be raised freely. */
enum {
    CLI_SYNONYMS_MAX = 3,
    CLI_ARGUMENT_KINDS_MAX = 2,
    CLI_FLAG_LISTS_MAX = 5,
};

/* The kind of an argument decides how it is checked, and which field of a request it fills. */
enum cli_argument_kind {
    CLI_ARG_TEXT, /* Only the command's own function reads this argument. */
    CLI_ARG_STAGE,
    CLI_ARG_UNCHECKED_STAGE, /* The parser leaves it to the node to reject an invalid name. */
    CLI_ARG_SOURCE,
    CLI_ARG_PARTITION,
    CLI_ARG_RECORD_KEY,
    CLI_ARG_ENTRY, /* The name of a KV entry. */
    CLI_ARG_PREFIX, /* The beginning of the names of KV entries. */
    CLI_ARG_NODES, /* All arguments of the command are ids or names of nodes. */
};

/* Flags that the help prints under one heading, in this order. */
struct cli_flag_list {
    const char *heading;
    const enum cli_flag_id *ids;
    size_t count;
};

/* What a command requests, the expected answer, and how to print it as text. */
struct cli_request {
    enum request_command command;
    const char *field; /* A field that the answer, or each of its items, must have. */
    show_view *view; /* Prints the answer, or is NULL if there is nothing to print. */
};

struct cli_verb {
    const char *name; /* One word, or two as in "kv get". */
    /* Names that other programs use. They are rejected with a suggestion of this command. */
    const char *synonyms[CLI_SYNONYMS_MAX];
    const char *arguments; /* The arguments as the usage line shows them, or "". */
    size_t arguments_min;
    size_t arguments_max;
    enum cli_argument_kind argument_kinds[CLI_ARGUMENT_KINDS_MAX];
    struct cli_flag_list flags[CLI_FLAG_LISTS_MAX];
    struct cli_flag_list common_flags; /* Empty if the command accepts all common flags. */

    uint64_t timeout_ms; /* The default of --timeout, or CLI_NO_TIMEOUT. */
    /* What has not happened if the command times out, or NULL if it only waits for an answer. */
    const char *missing_event;
    struct cli_request request; /* This is used by cmd_request and its relatives. */
    bool is_standalone; /* The command needs no running node. */

    const char *summary; /* One line for the list of commands. */
    const char *example; /* A command line that works. */
};

extern const struct cli_verb cli_verbs[CLI_VERBS];

/* The flags that nearly all commands accept. */
extern const struct cli_flag_list cli_common_flags;

const struct cli_flag_list *cli_verb_common_flags(enum cli_verb_id verb);
bool cli_verb_takes(enum cli_verb_id verb, enum cli_flag_id flag);

/* Returns true if the command's only arguments are a program and that program's arguments. */
bool cli_verb_is_launcher(enum cli_verb_id verb);
