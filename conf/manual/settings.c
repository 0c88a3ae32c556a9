/* Writes the documents that are made from the table of settings.
 *
 *   settings sample
 *       prints the commented sample file.
 *   settings manual TEMPLATE COMMANDS DOCDIR
 *       prints the manual page, which is the file TEMPLATE with its lines @COMMANDS@ and
 *       @SETTINGS@ and its word @DOCDIR@ replaced.
 */
#include <string.h>

#include "conf/manual/settings_text.h"

enum {
    LINE_BYTES = 512,
};

/* Inside of quotes. */
static void write_quoted(const char *text, FILE *out)
{
    for (; *text != '\0'; text++) {
        if (*text == '\\') {
            (void)fputs("\\e", out);
        } else if (*text == '"') {
            (void)fputs("\\(dq", out);
        } else {
            (void)fputc(*text, out);
        }
    }
}

static void copy_line(const char *line, const char *docdir, FILE *out)
{
    static const char word[] = "@DOCDIR@";
    const char *found = strstr(line, word);

    if (found == NULL) {
        (void)fputs(line, out);
        return;
    }
    (void)fprintf(out, "%.*s", (int)(found - line), line);
    write_quoted(docdir, out);
    (void)fputs(found + strlen(word), out);
}

static int write_manual(const char *path, const char *commands, const char *docdir, FILE *out)
{
    FILE *in = fopen(path, "r");
    char line[LINE_BYTES];
    int status = 0;

    if (in == NULL) {
        perror(path);
        return 1;
    }
    while (fgets(line, sizeof(line), in) != NULL) {
        if (strcmp(line, "@SETTINGS@\n") == 0) {
            settings_print_manual(out);
        } else if (strcmp(line, "@COMMANDS@\n") == 0) {
            status = write_manual(commands, "", docdir, out);
        } else {
            copy_line(line, docdir, out);
        }
    }
    return fclose(in) == 0 && fflush(out) == 0 ? status : 1;
}

int main(int argc, char **argv)
{
    if (argc == 2 && strcmp(argv[1], "sample") == 0) {
        settings_print_sample(stdout);
        return fflush(stdout) == 0 ? 0 : 1;
    }
    if (argc == 5 && strcmp(argv[1], "manual") == 0) {
        return write_manual(argv[2], argv[3], argv[4], stdout);
    }
    (void)fputs("usage: settings sample | manual TEMPLATE COMMANDS DOCDIR\n", stderr);
    return 2;
}
