#include "cli/common/cli.h"

#include <ctype.h>
#include <getopt.h>
#include <string.h>

#include "base/edit_distance.h"
#include "base/hash.h"
#include "base/macros.h"
#include "cli/common/cli_verbs.h"
#include "conf/text.h"
#include "shuffle/wire/job_names.h"
#include "shuffle/wire/wire.h"

enum {
    SUFFIX_BYTES_MAX = 32,
    VERB_BYTES = 2 * EDIT_WORD_BYTES, /* The name of a command has up to two words. */
    ARGUMENT = 1, /* getopt_long returns this for a word that is not a flag. */
    FIRST_LONG = 256, /* getopt_long returns this plus the id for a long flag. */
};

struct parse {
    struct cli *cli;
    char **argv; /* the arguments are moved to its front */
    size_t words; /* arguments collected at the front of argv */
    size_t words_after_dashes; /* how many of those arguments followed `--` */
    struct error *err;
};

/* --- unknown names --- */

static bool is_synonym(const char *name, const struct cli_verb *verb)
{
    for (size_t i = 0; i < CLI_SYNONYMS_MAX && verb->synonyms[i] != NULL; i++) {
        if (strcmp(name, verb->synonyms[i]) == 0) {
            return true;
        }
    }
    return false;
}

static const char *last_word(const char *name)
{
    const char *space = strchr(name, ' ');

    return space == NULL ? name : space + 1;
}

/* Returns true if the unknown `name` could be a misspelling of `verb`. A name of two words can
 * match the commands of the same group. A single word can match any command without a group, or
 * a command whose group was left out, such as "get". */
static bool is_candidate(const char *name, const char *verb)
{
    size_t group = (size_t)(last_word(name) - name);

    if (group == 0) {
        return last_word(verb) == verb || strcmp(last_word(verb), name) == 0;
    }
    return strncmp(name, verb, group) == 0;
}

/* Returns the command that the user probably meant by `name`, or NULL. */
static const char *nearest_verb(const char *name)
{
    const char *words[CLI_VERBS];
    const char *nearest;
    size_t count = 0;

    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        if (is_synonym(name, &cli_verbs[id])) {
            return cli_verbs[id].name;
        }
        if (is_candidate(name, cli_verbs[id].name)) {
            words[count++] = last_word(cli_verbs[id].name);
        }
    }
    nearest = edit_nearest(last_word(name), words, count);
    for (enum cli_verb_id id = 0; id < CLI_VERBS && nearest != NULL; id++) {
        if (last_word(cli_verbs[id].name) == nearest) {
            return cli_verbs[id].name;
        }
    }
    return NULL;
}

static int refuse_verb(const char *name, struct error *err)
{
    const char *nearest = nearest_verb(name);
    bool has_nearest = nearest != NULL;

    return error_set(err, ERR_INVALID,
            "there is no command \"%s\"; %s%s%sweft --help lists them all", name,
            has_nearest ? "the nearest is weft " : "", has_nearest ? nearest : "",
            has_nearest ? ", and " : "");
}

static int refuse_flag(const char *name, int size, struct error *err)
{
    const char *names[CLI_FLAGS];
    const char *nearest;
    char word[EDIT_WORD_BYTES];

    (void)snprintf(word, sizeof(word), "%.*s", size, name);
    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        names[id] = cli_flags[id].name;
    }
    nearest = edit_nearest(word, names, CLI_FLAGS);
    return error_set(err, ERR_INVALID, "there is no flag \"--%.*s\"; %s%s", size, name,
            nearest == NULL ? "weft COMMAND --help lists the flags of a command"
                            : "the nearest is --",
            nearest == NULL ? "" : nearest);
}

/* --- flags --- */

/* A suffix begins with a dot and a letter, so that it cannot be mistaken for the worker number
 * at the end of a file name. */
static bool is_suffix(const char *text)
{
    struct bytes suffix = bytes_text(text);

    return suffix.size <= SUFFIX_BYTES_MAX && text[0] == '.' &&
           isalpha((unsigned char)text[1]) != 0 && shuffle_wire_is_stage(suffix);
}

/* Parses `value->text` according to the flag's kind. */
static int read_value(const struct cli_flag *flag, struct cli_value *value, struct error *err)
{
    struct bytes text = bytes_text(value->text);
    bool is_number = value->text[strspn(value->text, "0123456789")] == '\0';
    char formatted[128] = "";
    const char *expected = formatted;
    bool is_listed[CLI_CODES];
    uint32_t partition;
    bool fits = true;

    if (flag->kind == CLI_FIELD && !is_number) {
        return 0; /* The value is a name, not a number. */
    }
    switch (flag->kind) {
    case CLI_NOTHING:
    case CLI_TEXT:
        break;
    case CLI_PATH:
        return text.size > 0 ? 0
                             : error_set(err, ERR_INVALID,
                                       "--%s needs a %s, but its value is empty", flag->name,
                                       strcmp(flag->value, "PATTERN") == 0 ? "pattern" : "path");
    case CLI_FIELD:
    case CLI_NUMBER:
        (void)snprintf(formatted, sizeof(formatted), "a number from %llu to %llu",
                (unsigned long long)flag->min, (unsigned long long)flag->max);
        fits = bytes_to_u64(text, &value->number) && value->number >= flag->min &&
               value->number <= flag->max;
        break;
    case CLI_DURATION:
        expected = "a duration like 250ms, 5s or 10m";
        fits = conf_text_to_duration(text, &value->number) && value->number > 0;
        break;
    case CLI_SIZE:
        expected = "a size like 64MiB or 2GiB";
        fits = conf_text_to_size(text, &value->number) && value->number > 0;
        break;
    case CLI_BYTE:
        expected = "a single-byte character";
        fits = text.size == 1 || bytes_equal_text(text, "\\t");
        value->number = text.size == 1 ? text.data[0] : '\t';
        break;
    case CLI_FORMAT:
        expected = "text or json";
        value->number = conf_text_is_one_of(text, "json");
        fits = value->number == 1 || conf_text_is_one_of(text, "text");
        break;
    case CLI_EXIT_CODES:
        expected = "a list of exit codes from 0 to 255, such as 1 or 1,3";
        fits = cli_read_exit_codes(value, is_listed);
        break;
    case CLI_FILE_SUFFIX:
        (void)snprintf(formatted, sizeof(formatted),
                "at most %d of the characters A-Z a-z 0-9 . _ -, and begin with a dot and a "
                "letter, as .csv does",
                SUFFIX_BYTES_MAX);
        fits = is_suffix(value->text);
        break;
    case CLI_FRACTION:
        (void)snprintf(formatted, sizeof(formatted),
                "I/N, where N is from 1 to %d and I is from 0 to N-1 (three workers use 0/3, 1/3 "
                "and 2/3)",
                SHUFFLE_PARTITIONS_MAX);
        fits = cli_read_partition(value, &partition, &partition);
        break;
    }
    return fits ? 0
                : error_set(err, ERR_INVALID, "--%s must be %s, but is \"%s\"", flag->name,
                          expected, value->text);
}

/* Appends the flag's value to its earlier values, in `list`. */
static int join_values(struct parse *p, enum cli_flag_id id, const struct cli_value *earlier,
        char list[static CLI_LIST_BYTES])
{
    struct cli_value *value = &p->cli->flag[id];
    size_t size = strlen(earlier->text);

    if (size + 1 + strlen(value->text) >= CLI_LIST_BYTES) {
        return error_set(p->err, ERR_INVALID, "the list of --%s is too long", cli_flags[id].name);
    }
    memmove(list, earlier->text, size);
    (void)snprintf(list + size, CLI_LIST_BYTES - size, ",%s", value->text);
    value->text = list;
    return 0;
}

/* Handles a flag that is repeated with another value. Lists are joined. A flag is refused if the
 * user may expect both values to apply, although only one can. Otherwise the last value wins. */
static int repeat_flag(struct parse *p, enum cli_flag_id id, const struct cli_value *earlier)
{
    static const enum cli_flag_id lists[CLI_LISTS] = {CLI_SOURCES, CLI_OK_EXIT, CLI_ONLY};
    static const char *const remedies[CLI_FLAGS] = {
            [CLI_CONFIG] = "put all settings into one file, or change some with --set",
            [CLI_TO] = "to reach several nodes, run one command for each",
            [CLI_FROM] = "to send several directories, run one command for each",
            [CLI_LISTEN] = "to listen on several addresses, run one command for each",
            [CLI_COMMIT_TO] = "to write to several directories, run one command for each",
            [CLI_KEY_FIELD] = "for a key of several fields, separate them with commas",
            [CLI_JSON] = "for a key of several fields, separate them with commas",
            [CLI_INCLUDE] = "give one pattern that matches all files",
            [CLI_ROTATED] = "give one pattern that matches all files",
    };
    bool is_number = p->cli->flag[id].number != 0;

    if (remedies[id] != NULL) {
        return error_set(p->err, ERR_INVALID, "--%s can be used only once; %s", cli_flags[id].name,
                remedies[id]);
    }
    if (id == CLI_SOURCES && is_number != (earlier->number != 0)) {
        return error_set(p->err, ERR_INVALID, "--sources takes a number or names, but not both");
    }
    for (size_t i = 0; i < CLI_LISTS; i++) {
        if (id == lists[i] && !is_number) {
            return join_values(p, id, earlier, p->cli->lists[i]);
        }
    }
    return 0;
}

/* `text` is the flag's value, or NULL if it was given none. */
static int take_flag(struct parse *p, enum cli_flag_id id, const char *text)
{
    const struct cli_flag *flag = &cli_flags[id];
    struct cli *cli = p->cli;
    const struct cli_value earlier = cli->flag[id];

    cli->flag[id] = (struct cli_value){.given = true, .text = text};
    if (flag->kind == CLI_NOTHING) {
        return text == NULL ? 0
                            : error_set(p->err, ERR_INVALID,
                                      "--%s does not accept a value, but was given \"%s\"",
                                      flag->name, text);
    }
    if (text == NULL) {
        return error_set(p->err, ERR_INVALID, "--%s needs a value: --%s %s", flag->name, flag->name,
                flag->value);
    }
    if (id == CLI_SET && cli->sets_count == CLI_SETS_MAX) {
        return error_set(p->err, ERR_INVALID,
                "--set can be used at most %d times; put the other settings in a configuration "
                "file",
                CLI_SETS_MAX);
    }
    if (read_value(flag, &cli->flag[id], p->err) != 0) {
        return ERR_INVALID;
    }
    if (id == CLI_SET) {
        cli->sets[cli->sets_count++] = cli->flag[id].text;
    } else if (earlier.given && strcmp(earlier.text, cli->flag[id].text) != 0) {
        return repeat_flag(p, id, &earlier);
    }
    return 0;
}

/* Handles a result of getopt_long, which has read `word`. That function accepts abbreviations, but
 * a new flag could make them ambiguous, so the name must be complete. */
static int take_option(struct parse *p, int option, const char *word)
{
    bool is_long = word[1] == '-';
    struct bytes name = bytes_of(word + 2, is_long ? strcspn(word + 2, "=") : 0);
    int letter = option == '?' || option == ':' ? optopt : option;

    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        if (is_long ? bytes_equal_text(name, cli_flags[id].name) : cli_flags[id].letter == letter) {
            return take_flag(p, id, option == ':' ? NULL : optarg);
        }
    }
    if (is_long) {
        return refuse_flag(word + 2, (int)name.size, p->err);
    }
    return error_set(p->err, ERR_INVALID,
            "there is no flag -%c in \"%s\"; if this is an argument, put -- before it", letter,
            word);
}

static int read_all(struct parse *p, int argc, char **argv)
{
    struct option options[CLI_FLAGS + 1] = {{0}};
    char letters[2 * CLI_FLAGS + 3] = "-:"; /* Keep the order of the words, and print nothing. */

    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        const struct cli_flag *flag = &cli_flags[id];
        bool has_value = flag->kind != CLI_NOTHING;

        /* An optional value lets take_flag explain that the flag accepts none. */
        options[id] = (struct option){flag->name, has_value ? required_argument : optional_argument,
                NULL, FIRST_LONG + (int)id};
        (void)strncat(letters, (char[]){flag->letter, has_value ? ':' : '\0', '\0'}, 2);
    }
    optind = 0; /* This resets getopt_long. */
    for (int at = 1;; at = optind) {
        int option;

        optarg = NULL;
        option = getopt_long(argc, argv, letters, options, NULL);
        if (option == -1) {
            break;
        }
        if (option == ARGUMENT) {
            p->argv[p->words++] = optarg;
        } else if (take_option(p, option, argv[at]) != 0) {
            return ERR_INVALID;
        }
    }
    for (; optind < argc; p->words_after_dashes++) {
        p->argv[p->words++] = argv[optind++];
    }
    return 0;
}

/* --- the command --- */

/* Returns true if the word names a group of commands, such as "kv". */
static bool is_group(const char *word)
{
    size_t size = strlen(word);

    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        const char *name = cli_verbs[id].name;

        if (strncmp(name, word, size) == 0 && name[size] == ' ') {
            return true;
        }
    }
    return false;
}

/* Returns true, and stores the command and its arguments, if the first words name a command. */
static bool match_verb(struct parse *p)
{
    struct cli *cli = p->cli;
    char name[VERB_BYTES];

    (void)snprintf(name, sizeof(name), "%s %s", p->words > 0 ? p->argv[0] : "",
            p->words > 1 ? p->argv[1] : "");
    for (enum cli_verb_id id = 0; id < CLI_VERBS; id++) {
        const char *verb = cli_verbs[id].name;
        size_t taken = last_word(verb) == verb ? 1 : 2;

        if (p->words >= taken && strcmp(verb, taken == 1 ? p->argv[0] : name) == 0) {
            cli->has_verb = true;
            cli->verb = id;
            cli->arguments = p->argv + taken;
            cli->arguments_count = p->words - taken;
            return true;
        }
    }
    return false;
}

static int find_verb(struct parse *p)
{
    struct cli *cli = p->cli;
    char name[VERB_BYTES];

    if (match_verb(p)) {
        return 0;
    }
    if (p->words == 0) {
        return cli->flag[CLI_HELP].given || cli->flag[CLI_PROGRAM_VERSION].given
                       ? 0
                       : error_set(p->err, ERR_INVALID,
                                 "a command is missing; weft --help lists them");
    }
    if (cli->flag[CLI_HELP].given && cli_help_topic(p->argv[0]) != NULL) {
        cli->group = p->argv[0];
        return 0;
    }
    if (!is_group(p->argv[0])) {
        return refuse_verb(p->argv[0], p->err);
    }
    if (p->words > 1) {
        (void)snprintf(name, sizeof(name), "%s %s", p->argv[0], p->argv[1]);
        return refuse_verb(name, p->err);
    }
    cli->group = p->argv[0];
    return cli->flag[CLI_HELP].given
                   ? 0
                   : error_set(p->err, ERR_INVALID,
                             "weft %s needs a subcommand; weft %s --help lists them", cli->group,
                             cli->group);
}

/* --- combinations of flags and arguments --- */

static int check_flags(const struct cli *cli, struct error *err)
{
    const char *verb = cli_verbs[cli->verb].name;

    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        if (cli->flag[id].given && id != CLI_PROGRAM_VERSION && !cli_verb_takes(cli->verb, id)) {
            return error_set(err, ERR_INVALID,
                    "weft %s does not accept --%s; weft %s --help lists its flags", verb,
                    cli_flags[id].name, verb);
        }
    }
    return 0;
}

/* `kind` is "stage" or "source". */
static int check_name(const char *name, const char *kind, struct error *err)
{
    if (!shuffle_wire_is_stage(bytes_text(name))) {
        return error_set(err, ERR_INVALID,
                "\"%s\" is not a valid %s name; use 1 to 64 of the characters A-Z a-z 0-9 . _ -",
                name, kind);
    }
    return 0;
}

static int check_entry(struct bytes name, struct error *err)
{
    if (!bytes_is_utf8(name)) {
        return error_set(err, ERR_INVALID,
                "the name of a KV entry must be valid UTF-8; encode it first, for example with "
                "base64");
    }
    return 0;
}

static enum cli_argument_kind argument_kind(const struct cli_verb *verb, size_t index)
{
    if (verb->argument_kinds[0] == CLI_ARG_NODES) {
        return CLI_ARG_NODES;
    }
    return index < CLI_ARGUMENT_KINDS_MAX ? verb->argument_kinds[index] : CLI_ARG_TEXT;
}

/* Checks an argument, and stores it in the request. Only the node can resolve a node's name. */
static int read_argument(
        enum cli_argument_kind kind, const char *word, struct request *r, struct error *err)
{
    struct bytes text = bytes_text(word);

    switch (kind) {
    case CLI_ARG_STAGE:
        r->stage = text;
        return check_name(word, "stage", err);
    case CLI_ARG_UNCHECKED_STAGE:
        r->stage = text;
        break;
    case CLI_ARG_SOURCE:
        r->name = text;
        break;
    case CLI_ARG_PARTITION:
        return request_read_partition(text, &r->partition, err);
    case CLI_ARG_RECORD_KEY:
        r->hash = hash_xxh3(text);
        break;
    case CLI_ARG_ENTRY:
        r->key = text;
        return check_entry(text, err);
    case CLI_ARG_PREFIX:
        r->prefix = text;
        return check_entry(text, err);
    case CLI_ARG_NODES:
        return strspn(word, "0123456789") == text.size ? request_add_node(r, text, err) : 0;
    case CLI_ARG_TEXT:
        break;
    }
    return 0;
}

static int read_arguments(struct cli *cli, struct error *err)
{
    const struct cli_verb *verb = &cli_verbs[cli->verb];

    if (cli->arguments_count < verb->arguments_min) {
        return error_set(err, ERR_INVALID, "an argument is missing; usage: weft %s %s", verb->name,
                verb->arguments);
    }
    if (cli->verb == CLI_FORGET_SOURCE && (cli->arguments_count > 1) == cli->flag[CLI_ALL].given) {
        return error_set(err, ERR_INVALID, "give either the name of a source or --all");
    }
    if (cli->arguments_count > verb->arguments_max) {
        return error_set(err, ERR_INVALID, "unexpected argument \"%s\"; usage: weft %s%s%s",
                cli->arguments[verb->arguments_max], verb->name,
                *verb->arguments == '\0' ? "" : " ", verb->arguments);
    }
    for (size_t i = 0; i < cli->arguments_count; i++) {
        if (read_argument(argument_kind(verb, i), cli->arguments[i], &cli->request, err) != 0) {
            return ERR_INVALID;
        }
    }
    return 0;
}

/* A program must follow `--`, so that `weft run a.ini` does not try to execute the settings. */
static int check_program(const struct parse *p)
{
    const struct cli *cli = p->cli;
    const struct cli_verb *verb = &cli_verbs[cli->verb];

    if (!cli_verb_is_launcher(cli->verb) || cli->arguments_count <= p->words_after_dashes) {
        return 0;
    }
    return error_set(p->err, ERR_INVALID,
            "unexpected argument \"%.200s\"; put -- before a program, or read a file of settings "
            "with weft run -c FILE; usage: weft %s %s",
            cli->arguments[0], verb->name, verb->arguments);
}

static int check_rules(const struct cli *cli, struct error *err)
{
    for (enum cli_flag_id id = 0; id < CLI_FLAGS; id++) {
        const struct cli_flag *flag = &cli_flags[id];

        for (size_t i = 0; cli->flag[id].given && i < CLI_RULES_MAX; i++) {
            if (flag->needs[i] != 0 && !cli->flag[flag->needs[i]].given) {
                return error_set(err, ERR_INVALID, "--%s can only be used together with --%s",
                        flag->name, cli_flags[flag->needs[i]].name);
            }
            if (flag->excludes[i] != 0 && cli->flag[flag->excludes[i]].given) {
                return error_set(err, ERR_INVALID, "--%s and --%s cannot be used together",
                        flag->name, cli_flags[flag->excludes[i]].name);
            }
        }
    }
    return 0;
}

/* Returns true if the command accepts the flag, but the user has not given it. */
static bool omits(const struct cli *cli, enum cli_flag_id flag)
{
    return cli_verb_takes(cli->verb, flag) && !cli->flag[flag].given;
}

static int check_source_names(const struct cli *cli, struct error *err)
{
    const char *text = cli_source_names(cli);
    struct shuffle_job_names names;

    if (text == NULL) {
        return 0;
    }
    if (omits(cli, CLI_COMMIT_TO)) {
        return error_set(err, ERR_INVALID,
                "--sources must be a number, but is \"%.100s\"; only an exactly-once sink can list "
                "the names of its sources, so add --commit-to",
                text);
    }
    if (shuffle_job_names_parse(&names, bytes_text(text), false, err) != 0) {
        return error_prefix(err, ERR_INVALID, "--sources is invalid: ");
    }
    return 0;
}

/* The stage laminar carries LaminarDB's binary records, and other stages carry lines. */
static int check_names(const struct cli *cli, struct error *err)
{
    const struct cli_value *key = &cli->flag[CLI_KEY_FIELD];
    const struct cli_value *name = &cli->flag[CLI_NAME];

    if (key->given && key->number == 0 && !cli_is_number_list(key) && !cli->flag[CLI_CSV].given) {
        return error_set(err, ERR_INVALID,
                "--key-field is \"%s\", but must be a field number from 1 or a list such as 2,3; "
                "columns have names only with --csv",
                key->text);
    }
    if (name->given && check_name(name->text, "source", err) != 0) {
        return ERR_INVALID;
    }
    if (cli->flag[CLI_RAW].given && strcmp(cli->arguments[0], "laminar") != 0) {
        return error_set(err, ERR_INVALID,
                "--raw can only be used with the stage laminar, not with \"%s\"",
                cli->arguments[0]);
    }
    return check_source_names(cli, err);
}

bool cli_read_exit_codes(const struct cli_value *value, bool is_listed[static CLI_CODES])
{
    for (const char *at = value->given ? value->text : "0";; at++) {
        size_t size = strcspn(at, ",");
        uint64_t code;

        if (!bytes_to_u64(bytes_of(at, size), &code) || code >= CLI_CODES) {
            return false;
        }
        is_listed[code] = true;
        at += size;
        if (*at == '\0') {
            return true;
        }
    }
}

bool cli_read_partition(const struct cli_value *value, uint32_t *index, uint32_t *count)
{
    struct bytes text = bytes_text(value->given ? value->text : "");
    uint64_t i;
    uint64_t n;

    if (!bytes_to_u64(bytes_cut(&text, '/'), &i) || !bytes_to_u64(text, &n) || i >= n ||
            n > SHUFFLE_PARTITIONS_MAX) {
        return false;
    }
    *index = (uint32_t)i;
    *count = (uint32_t)n;
    return true;
}

static int check_values(const struct cli *cli, struct error *err)
{
    const struct cli_value *flag = cli->flag;
    const struct cli_value *delimiter = &flag[CLI_DELIMITER];
    const struct cli_value *field = &flag[CLI_KEY_FIELD];
    const char *first = cli->arguments_count > 0 ? cli->arguments[0] : "";
    bool is_pipe = cli->verb == CLI_PIPE;
    bool follows_file = flag[CLI_FOLLOW].given && omits(cli, CLI_FROM);
    const struct {
        bool is_wrong;
        const char *sentence;
    } checks[] = {
            {cli->verb == CLI_CHECK_CONFIG && flag[CLI_CONFIG].given && cli->arguments_count > 0,
                    "check-config checks one file; give either FILE or --config"},
            {flag[CLI_SENDER].given && (flag[CLI_COMMIT_TO].given || flag[CLI_PARTITION].given ||
                                               flag[CLI_COMMIT_INTERVAL].given),
                    "--sender is at-most-once, and cannot be combined with --commit-to, "
                    "--commit-interval or --partition; let the sources put their identity into "
                    "the records instead"},
            {flag[CLI_COMMIT_INTERVAL].given && omits(cli, CLI_COMMIT_TO),
                    "--commit-interval can only be used together with --commit-to"},
            {flag[CLI_COMMIT_INTERVAL].number > SHUFFLE_COMMIT_MAX_MS,
                    "--commit-interval must be between 1ms and 1h"},
            {flag[CLI_DIRECT_OUTPUT].given && cli->arguments_count == 0,
                    "--direct-output can only be used together with a program"},
            {cli->verb == CLI_RECV && cli_is_json(cli),
                    "recv prints records unchanged, and does not support --output json"},
            {is_pipe && !flag[CLI_DIR].given, "pipe needs --dir DIR, a directory in which it "
                                              "stores pending input and output"},
            {is_pipe && strcmp(first, cli->arguments[1]) == 0,
                    "pipe needs two different stages: otherwise the program would read its own "
                    "output forever"},
            {is_pipe && (strcmp(first, "laminar") == 0 ||
                                strcmp(cli->arguments[1], "laminar") == 0),
                    "the stage laminar carries LaminarDB's binary records, and pipe needs lines"},
            {flag[CLI_TO].given && (flag[CLI_NAME].given || flag[CLI_FROM].given || follows_file),
                    "--to is at-most-once, and cannot be combined with --name, --from or --follow; "
                    "to choose the receiver of a record, use fixed partitions (--partition)"},
            {flag[CLI_FROM].given && cli->arguments_count > 1,
                    "--from sends the files in a directory, and cannot be combined with FILE "
                    "arguments"},
            {flag[CLI_LISTEN].given && cli->arguments_count > 1,
                    "--listen receives records over HTTP, and cannot be combined with FILE "
                    "arguments"},
            {flag[CLI_LISTEN].given && field->given && field->number == 0 &&
                            !cli_is_number_list(field),
                    "requests have no CSV header, so with --listen, --key-field must be a number"},
            {flag[CLI_LISTEN].given && cli_is_json(cli),
                    "--listen prints no report, and does not support --output json"},
            {follows_file && (cli->arguments_count != 2 || strcmp(cli->arguments[1], "-") == 0),
                    "--follow needs exactly one FILE, or --from DIR"},
            {follows_file && !flag[CLI_NAME].given,
                    "--follow needs --name NAME, under which the cluster stores the position in "
                    "the file"},
            {delimiter->given && flag[CLI_CSV].given &&
                            strchr("\"\r\n", (int)delimiter->number) != NULL,
                    "--delimiter cannot be a quote or a line break when --csv is used"},
            {delimiter->given && !flag[CLI_CSV].given && !flag[CLI_KEY_FIELD].given,
                    "--delimiter can only be used together with --key-field or --csv"},
            {cli_is_json(cli) && flag[CLI_SHOW].given,
                    "--show prints an INI file, and does not support --output json"},
            {strcmp(first, "laminar") == 0 && omits(cli, CLI_RAW),
                    "the stage laminar carries LaminarDB's binary records; add --raw, or choose "
                    "another stage"},
            {flag[CLI_RAW].given && omits(cli, CLI_TO),
                    "--raw needs --to ID, the node that receives the records"},
            {flag[CLI_PARTITION].given && omits(cli, CLI_COMMIT_TO),
                    "--partition needs exactly-once delivery; add --commit-to DIR, with a separate "
                    "directory for each partition"},
    };

    for (size_t i = 0; i < COUNT_OF(checks); i++) {
        if (checks[i].is_wrong) {
            return error_set(err, ERR_INVALID, "%s", checks[i].sentence);
        }
    }
    return 0;
}

int cli_parse(struct cli *cli, int argc, char **argv, struct error *err)
{
    struct parse p = {.cli = cli, .argv = argv + 1, .err = err};
    int rc;

    *cli = (struct cli){0};
    rc = argc < 1 ? 0 : read_all(&p, argc, argv);
    if (rc == 0) {
        if (p.words > 0 && strcmp(p.argv[0], "help") == 0) {
            cli->flag[CLI_HELP].given = true; /* `help recv` means `recv --help` */
            p.argv++;
            p.words--;
        }
        rc = find_verb(&p);
    } else if (match_verb(&p)) {
        /* The rejected flag is probably meant for a program that lacks its `--`. */
        (void)check_program(&p);
    }
    if (rc != 0 || !cli->has_verb) {
        return rc;
    }
    rc = check_flags(cli, err);
    if (cli->flag[CLI_HELP].given || cli->flag[CLI_PROGRAM_VERSION].given) {
        return rc;
    }
    if (check_program(&p) != 0 || rc != 0 || read_arguments(cli, err) != 0 ||
            check_rules(cli, err) != 0 || check_names(cli, err) != 0) {
        return ERR_INVALID;
    }
    return check_values(cli, err);
}

bool cli_is_number_list(const struct cli_value *value)
{
    struct bytes list = bytes_text(value->text == NULL ? "" : value->text);
    uint64_t number;
    size_t count = 0;

    while (memchr(list.data, ',', list.size) != NULL) {
        if (!bytes_to_u64(bytes_cut(&list, ','), &number) || number == 0) {
            return false;
        }
        count++;
    }
    return count > 0 && bytes_to_u64(list, &number) && number > 0;
}

const char *cli_source_names(const struct cli *cli)
{
    const struct cli_value *sources = &cli->flag[CLI_SOURCES];

    return sources->given && sources->number == 0 ? sources->text : NULL;
}

uint32_t cli_sources(const struct cli *cli)
{
    const struct cli_value *sources = &cli->flag[CLI_SOURCES];
    struct shuffle_job_names names;

    if (cli_source_names(cli) != NULL) {
        (void)shuffle_job_names_parse(&names, bytes_text(sources->text), false, NULL);
        return (uint32_t)names.count;
    }
    return cli->flag[CLI_FOLLOW].given ? 0 : sources->given ? (uint32_t)sources->number : 1;
}

bool cli_waits_for_cluster(const struct cli *cli)
{
    return cli->flag[CLI_WAIT].given || cli->flag[CLI_WAIT_VOTERS].given;
}

uint64_t cli_timeout_ms(const struct cli *cli)
{
    if (cli->flag[CLI_TIMEOUT].given) {
        return cli->flag[CLI_TIMEOUT].number;
    }
    return cli_waits_for_cluster(cli) ? CLI_NO_TIMEOUT : cli_verbs[cli->verb].timeout_ms;
}
