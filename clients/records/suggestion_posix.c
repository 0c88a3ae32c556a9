#include "clients/records/suggestion_posix.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/xmalloc.h"
#include "clients/commands/cli.h"

enum {
    BEGIN_BYTES = 4096, /* of each other file */
};

/* The path of standard input if it is a file, or NULL. */
static const char *redirected(char path[static PATH_MAX])
{
    struct stat st;
    ssize_t size = fstat(STDIN_FILENO, &st) == 0 && S_ISREG(st.st_mode)
                           ? readlink("/proc/self/fd/0", path, PATH_MAX - 1)
                           : -1;

    if (size <= 0) {
        return NULL;
    }
    path[size] = '\0';
    return access(path, R_OK) == 0 ? path : NULL;
}

static void print_file(const char *path, FILE *out)
{
    char *whole = xcalloc(1, strlen(path) + 3);

    (void)sprintf(whole, "%s%s", path[0] == '-' ? "./" : "", path);
    cli_print_word(whole, out);
    free(whole);
}

/* `gzip -dc a.gz`, or `… | gzip -dc`. */
static void print_converter(
        const char *path, const struct magic *magic, FILE *out)
{
    char input[PATH_MAX];

    if (strcmp(path, "-") == 0) {
        path = redirected(input);
    }
    if (path == NULL) {
        (void)fprintf(out, "… | %s", magic->filter);
    } else {
        (void)fputs(magic->command, out);
        print_file(path, out);
    }
}

/* What converts another file, or NULL if it is fine, or cannot be read now. */
static const struct magic *magic_of(
        const struct files_options *options, const char *path)
{
    uint8_t begin[BEGIN_BYTES];
    const struct magic *magic;
    size_t size = files_peek(path, begin, sizeof(begin));

    return size > 0 && magic_find(bytes_of(begin, size), size < sizeof(begin),
                               options->rows.keys.kind == KEYS_JSON,
                               &magic) == MAGIC_FOUND
                   ? magic
                   : NULL;
}

/* Several files keep their order: the converted ones are read through a pipe of the
 * shell. */
static void print_files(const struct files_options *options, FILE *out)
{
    for (size_t i = 0; i < options->paths_count; i++) {
        const char *path = options->paths[i];
        const struct magic *magic = magic_of(options, path);

        if (magic != NULL && magic->command != NULL) {
            (void)fputs(" <(", out);
            print_converter(path, magic, out);
            (void)fputs(")", out);
        } else if (strcmp(path, "-") == 0) {
            (void)fputs(" -", out);
        } else {
            print_file(path, out);
        }
    }
}

static void print_command(const struct files_options *options, size_t index,
        const struct magic *magic, FILE *out)
{
    bool is_alone = options->paths_count <= 1;

    if (is_alone) {
        print_converter(options->paths_count == 0 ? "-" : options->paths[index],
                magic, out);
        (void)fputs(" | ", out);
    }
    (void)fputs("weft send", out);
    cli_print_word(options->stage, out);
    if (!is_alone) {
        print_files(options, out);
    }
    if (options->cli != NULL) {
        cli_print_flags(options->cli, out);
    }
}

char *suggestion(const struct files_options *options, size_t index,
        const struct magic *magic, size_t bytes_max)
{
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    long command_at;

    if (out == NULL) {
        abort();
    }
    (void)fputs(magic->what, out);
    command_at = ftell(out);
    if (magic->command != NULL && options->spool == NULL) {
        (void)fputs("; try ", out);
        print_command(options, index, magic, out);
    } else if (magic->command != NULL) {
        (void)fputs("; replace it by the output of ", out);
        print_converter(options->spool->shown, magic, out);
    }
    (void)fclose(out);
    if (size > bytes_max) {
        text[command_at] = '\0';
    }
    return text;
}
