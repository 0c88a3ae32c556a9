#include "cli/send/input/suggestion_posix.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/xmalloc.h"
#include "cli/common/cli.h"
#include "cli/formats/magic.h"
#include "cli/send/input/input_file_posix.h"

enum {
    BEGIN_BYTES = 4096, /* how much of each of the other files is examined */
};

/* Returns the path of standard input if it is a file, and otherwise NULL. */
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

/* Why a file was rejected. `magic` is NULL for a file that is fine. */
struct rejection {
    enum compression compression;
    const struct magic *magic; /* The type of the decompressed content. */
};

/* Prints a pipeline that turns the file into lines, such as `xz -dc a.xz` or
 * `… | gzip -dc | tar -xOf -`. */
static void print_converter(const char *path, struct rejection r, FILE *out)
{
    char input[PATH_MAX];

    if (strcmp(path, "-") == 0) {
        path = redirected(input);
    }
    if (path == NULL) {
        (void)fputs("… | ", out);
    }
    if (r.compression == COMPRESSION_NONE) {
        (void)fputs(path == NULL ? r.magic->filter : r.magic->command, out);
    } else {
        (void)fprintf(out, "%s -dc", decompress_name(r.compression));
    }
    if (path != NULL) {
        print_file(path, out);
    }
    if (r.compression != COMPRESSION_NONE) {
        (void)fprintf(out, " | %s", r.magic->filter);
    }
}

/* Looks at one of the other files. A file that cannot be previewed counts as fine. */
static struct rejection examine(const struct send_input_options *options, const char *path)
{
    uint8_t begin[BEGIN_BYTES];
    struct input_file_preview preview = input_file_peek(path, true, begin, sizeof(begin));
    struct rejection r = {.compression = preview.compression};

    if (preview.size == 0 || magic_find_for_keys(bytes_of(begin, preview.size), preview.is_complete,
                                     &options->rows.keys, &r.magic) != MAGIC_FOUND) {
        r.magic = NULL;
    }
    return r;
}

/* Several files keep their order, because the converted ones are read through the shell's
 * process substitution. */
static void print_files(const struct send_input_options *options, size_t index,
        struct rejection rejection, FILE *out)
{
    for (size_t i = 0; i < options->paths_count; i++) {
        const char *path = options->paths[i];
        struct rejection r = i == index ? rejection : examine(options, path);

        if (r.magic != NULL && r.magic->command != NULL) {
            (void)fputs(" <(", out);
            print_converter(path, r, out);
            (void)fputs(")", out);
        } else if (strcmp(path, "-") == 0) {
            (void)fputs(" -", out);
        } else {
            print_file(path, out);
        }
    }
}

static void print_command(const struct send_input_options *options, size_t index,
        struct rejection rejection, FILE *out)
{
    bool is_alone = options->paths_count <= 1;

    if (is_alone) {
        print_converter(send_input_path_at(options, index), rejection, out);
        (void)fputs(" | ", out);
    }
    (void)fputs("weft send", out);
    cli_print_word(options->stage, out);
    if (!is_alone) {
        print_files(options, index, rejection, out);
    }
    if (options->cli != NULL) {
        cli_print_flags(options->cli, out);
    }
}

char *suggestion(const struct send_input_options *options, size_t index,
        enum compression compression, const struct magic *magic, size_t bytes_max)
{
    const struct rejection rejection = {compression, magic};
    char *text = NULL;
    size_t size;
    FILE *out = xmalloc_check(open_memstream(&text, &size));
    long command_at;

    if (rejection.compression != COMPRESSION_NONE) {
        (void)fprintf(out, "is a %s file whose content ", decompress_name(rejection.compression));
    }
    (void)fputs(magic->what, out);
    command_at = ftell(out);
    if (magic->command != NULL && options->spool == NULL) {
        (void)fputs("; try ", out);
        print_command(options, index, rejection, out);
    } else if (magic->command != NULL) {
        (void)fputs("; replace it with the output of ", out);
        print_converter(options->spool->queue.shown, rejection, out);
    }
    (void)fclose(out);
    if (size > bytes_max) {
        text[command_at] = '\0';
    }
    return text;
}
