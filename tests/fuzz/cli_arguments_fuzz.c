/* Any words as a command line: it is accepted within the bounds of the tables, or
 * rejected with a sentence, and its help can be printed. Each line of the input is a
 * word. */
#include <stdio.h>
#include <string.h>

#include "cli/common/cli_verbs.h"
#include "tests/fuzz/fuzz.h"

enum {
    WORDS_MAX = 80,
};

/* `text` becomes words, each ended by a NUL. */
static int split(char *text, size_t size, char *argv[WORDS_MAX + 1])
{
    int count = 0;

    argv[count++] = (char *)"weft";
    for (size_t at = 0; at < size && count < WORDS_MAX; count++) {
        argv[count] = text + at;
        at += strcspn(text + at, "\n");
        text[at++] = '\0';
    }
    argv[count] = NULL;
    return count;
}

static bool is_among(const char *word, const char *text, size_t size)
{
    return word >= text && word <= text + size;
}

static void assert_flags(const struct cli *cli)
{
    for (int id = 0; id < CLI_FLAGS; id++) {
        const struct cli_flag *flag = &cli_flags[id];
        const struct cli_value *value = &cli->flag[id];

        if (!value->given || id == CLI_PROGRAM_VERSION) {
            continue; /* every verb accepts --version */
        }
        assert(!cli->has_verb || cli_verb_takes(cli->verb, (enum cli_flag_id)id));
        assert(flag->kind == CLI_NOTHING || value->text != NULL);
        assert(flag->kind != CLI_NUMBER ||
                (value->number >= flag->min && value->number <= flag->max));
        assert(flag->kind != CLI_BYTE || value->number <= UINT8_MAX);
        assert(flag->kind != CLI_FORMAT || value->number <= 1);
    }
}

static void assert_arguments(const struct cli *cli, const char *text, size_t size)
{
    const struct cli_verb *verb = &cli_verbs[cli->verb];

    assert(cli->sets_count <= CLI_SETS_MAX);
    /* with --help or --version, arguments may be missing */
    assert(!cli->has_verb || cli->flag[CLI_HELP].given || cli->flag[CLI_PROGRAM_VERSION].given ||
            (cli->arguments_count >= verb->arguments_min &&
                    cli->arguments_count <= verb->arguments_max));
    for (size_t i = 0; i < cli->arguments_count; i++) {
        assert(is_among(cli->arguments[i], text, size));
    }
    for (size_t i = 0; i < cli->sets_count; i++) {
        assert(is_among(cli->sets[i], text, size));
    }
}

static void print_help(const struct cli *cli)
{
    char *printed = NULL;
    size_t size;
    FILE *out = open_memstream(&printed, &size);

    assert(out != NULL);
    cli_help(cli, out);
    (void)fclose(out);
    assert(size > 0);
    free(printed);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = malloc(size + 1);
    char *argv[WORDS_MAX + 1];
    struct cli cli;
    struct error err;

    assert(text != NULL);
    if (size > 0) {
        memcpy(text, data, size);
    }
    text[size] = '\0';
    if (cli_parse(&cli, split(text, size, argv), argv, &err) != 0) {
        assert(err.text[0] != '\0');
    } else {
        assert_flags(&cli);
        assert_arguments(&cli, text, size);
        (void)cli_timeout_ms(&cli);
        (void)cli_is_json(&cli);
        if (cli.flag[CLI_HELP].given) {
            print_help(&cli);
        }
    }
    free(text);
    return 0;
}
