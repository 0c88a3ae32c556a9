#include "cli/common/cli_manual.h"

#include <assert.h>
#include <ctype.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

static const char page[] = {
#include "commands.mdoc.inc"
        0};

static const char end_of_help[] = ".\\\" The help ends here.\n";

static bool begins(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Returns true if the text begins with these whole words. */
static bool begins_with_words(const char *text, const char *words)
{
    return begins(text, words) && isspace((unsigned char)text[strlen(words)]) != 0;
}

static const char *next_line(const char *line)
{
    return strchr(line, '\n') + 1;
}

/* Returns the line after a list that contains no other list. */
static const char *skip_list(const char *line)
{
    return next_line(strstr(line, "\n.El\n") + 1);
}

/* Returns the line at which the next item begins, or at which the item's list ends. */
static const char *end_of_item(const char *item)
{
    const char *line = next_line(item);

    while (!begins(line, ".It ") && !begins(line, ".El")) {
        line = begins(line, ".Bl ") ? skip_list(line) : next_line(line);
    }
    return line;
}

static void append(struct cli_manual_text *text, const char *part)
{
    size_t room = sizeof(text->data) - text->size;
    int written = snprintf(
            text->data + text->size, room, "%s%s", text->size == 0 ? "" : text->separator, part);

    assert(written >= 0 && (size_t)written < room);
    text->size += (size_t)written;
    text->separator = "";
}

/* Appends a word in the style of a macro. Arguments are in capitals, as in the usage line. */
static void append_word(struct cli_manual_text *text, const char *macro, const char *word)
{
    if (begins(macro, "Fl")) {
        append(text, "-");
    }
    for (; isspace((unsigned char)*word) == 0; word++) {
        char c = (char)(begins(macro, "Ar") ? toupper((unsigned char)*word) : *word);

        if (begins(word, "\\&")) {
            word++;
        } else {
            append(text, (char[]){c, '\0'});
        }
    }
    text->separator = " ";
}

/* Returns true if the text begins with one of the two-letter macros in the list. */
static bool is_macro(const char *text, const char *list)
{
    return strcspn(text, " \n") == 2 && strstr(list, (char[]){text[0], text[1], '\0'}) != NULL;
}

/* Appends the words of a line. Commands and literal values are put in quotes. */
static void append_line(struct cli_manual_text *text, const char *line)
{
    bool has_macros = *line == '.';
    const char *macro = "";
    const char *quote = has_macros && is_macro(line + 1, "Cm Nm Ql Sq Sx") ? "\"" : "";

    append(text, quote);
    for (const char *at = line + has_macros; at < next_line(line); at += strcspn(at, " \n") + 1) {
        if (has_macros && is_macro(at, "Ar Cm Ev Fl Ic It Pa Ql Sq Sx Sy Va")) {
            macro = at;
        } else if (has_macros && is_macro(at, "Ns Ta")) {
            text->separator = is_macro(at, "Ns") ? "" : ": ";
        } else if (strcspn(at, " \n") == 1 && strchr(".,;:", *at) != NULL) {
            text->separator = quote;
            quote = "";
            append_word(text, "", at);
        } else {
            append_word(text, macro, has_macros && is_macro(at, "Nm") ? "weft " : at);
        }
    }
    text->separator = "";
    append(text, quote);
    text->separator = begins(line, ".It Ic ") ? ": " : " ";
}

/* Appends a line of an example as it is, but indented. */
static void append_example(struct cli_manual_text *text, const char *line)
{
    append(text, "    ");
    for (; *line != '\n'; line += begins(line, "\\e") ? 2 : 1) {
        append(text, (char[]){*line, '\0'});
    }
    text->separator = "\n";
}

/* Appends the lines before `end` as a new paragraph, except for lists of flags. */
static void append_lines(struct cli_manual_text *text, const char *line, const char *end)
{
    bool is_example = false;

    text->separator = "\n\n";
    while (line < end) {
        const char *next = next_line(line);

        if (begins(line, end_of_help)) {
            text->separator = "\n\n";
            append(text, "For the details, see man weft.");
            return;
        }
        if (begins(line, ".Bl ") && begins(next, ".It Fl ")) {
            next = skip_list(line);
        } else if (*line == '.' && is_macro(line + 1, "Pp Bl El Bd Ed")) {
            is_example = begins(line, ".Bd ");
            text->separator = "\n\n";
        } else if (is_example) {
            append_example(text, line);
        } else if (!begins(line, ".It ")) {
            append_line(text, line);
            text->separator = " ";
        } else if (!begins(line, ".It Sy ")) {
            /* The rows of a table become a list too, which needs no heading. */
            text->separator = *text->separator == '\n' ? "\n\n" : "\n";
            append(text, "- ");
            append_line(text, line);
        }
        line = next;
    }
}

/* Returns the command's item, and stores the heading of its subsection. */
static const char *find_command(const char *command, const char **subsection)
{
    const char *line = page;

    while (!begins(line, ".It Cm ") || !begins_with_words(line + strlen(".It Cm "), command)) {
        if (begins(line, ".Ss ")) {
            *subsection = line;
        }
        line = next_line(line);
        assert(*line != '\0');
    }
    return line;
}

const char *cli_manual_command(struct cli_manual_text *text, const char *command)
{
    const char *subsection = page;
    const char *item = find_command(command, &subsection);

    text->size = 0;
    append_lines(text, next_line(item), end_of_item(item));
    append_lines(text, next_line(subsection), strstr(subsection, "\n.Bl "));
    return text->data;
}

/* A flag that has a short form is written as `.It Fl c , -config`. */
static bool is_item_of_flag(const char *line, const char *flag)
{
    return begins(line, ".It Fl ") && begins_with_words(strchr(line, '-') + 1, flag);
}

const char *cli_manual_flag(struct cli_manual_text *text, const char *command, const char *flag)
{
    const char *subsection;
    const char *end = command == NULL ? page : end_of_item(find_command(command, &subsection));
    const char *item = NULL;

    for (const char *line = page; line < end || item == NULL; line = next_line(line)) {
        assert(*line != '\0');
        if (is_item_of_flag(line, flag)) {
            item = line;
        }
    }
    text->size = 0;
    append_lines(text, next_line(item), end_of_item(item));
    return text->data;
}
