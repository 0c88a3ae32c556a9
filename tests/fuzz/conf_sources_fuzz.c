/* Any words as flags and environment variables: each is accepted, rejected with a
 * sentence, or ignored. The resulting settings are shown as a file with the same
 * values. Each line of the input is a word: after `-` a --set, after `+` a variable
 * with the prefix WEFT_, else a variable. */
#include <stdio.h>
#include <string.h>

#include "conf/conf.h"
#include "conf/ini.h"
#include "tests/fuzz/fuzz.h"

enum {
    WORD_BYTES = 512,
};

/* No file is read: its contents belong to the system. */
static bool names_a_file(const char *variable)
{
    const char *file = strstr(variable, "_FILE=");

    return file != NULL && file < strchr(variable, '=');
}

static void take_variable(struct conf *conf, char *variable, struct conf_report *report)
{
    char *const variables[] = {variable, NULL};

    if (strchr(variable, '=') != NULL && !names_a_file(variable)) {
        conf_read_env(conf, variables, report);
    }
}

static void take_word(struct conf *conf, struct bytes word, struct conf_report *report)
{
    char text[WORD_BYTES + 8];
    int size = (int)(word.size < WORD_BYTES ? word.size : WORD_BYTES);

    if (size > 0 && word.data[0] == '-') {
        (void)snprintf(text, sizeof(text), "%.*s", size - 1, (const char *)word.data + 1);
        conf_set(conf, text, report);
    } else if (size > 0 && word.data[0] == '+') {
        (void)snprintf(text, sizeof(text), "WEFT_%.*s", size - 1, (const char *)word.data + 1);
        take_variable(conf, text, report);
    } else {
        (void)snprintf(text, sizeof(text), "%.*s", size, size > 0 ? (const char *)word.data : "");
        take_variable(conf, text, report);
    }
}

static char *shown(const struct conf *conf, size_t *size)
{
    char *text = NULL;
    FILE *out = open_memstream(&text, size);

    assert(out != NULL);
    conf_show(conf, out);
    (void)fclose(out);
    return text;
}

/* Removes the comments, which contain the origins. */
static void drop_comments(char *text)
{
    char *to = text;

    for (const char *at = text; *at != '\0';) {
        size_t size = strcspn(at, "\n") + 1;

        if (*at != '#' && *at != ';') {
            memmove(to, at, size);
            to += size;
        }
        at += size;
    }
    *to = '\0';
}

static void assert_same_shown(const struct conf *conf)
{
    struct conf_report report;
    struct conf again;
    size_t size;
    char *text = shown(conf, &size);
    char *text_again;

    report = (struct conf_report){0};
    conf_init(&again);
    conf_read_text(&again, bytes_of(text, size), &report);
    assert(report.mistakes == 0);
    text_again = shown(&again, &size);
    drop_comments(text);
    drop_comments(text_again);
    assert(strcmp(text, text_again) == 0);
    conf_report_close(&report);
    free(text);
    free(text_again);
}

/* Each mistake is one line. */
static void assert_report(struct conf_report *report)
{
    const char *text = conf_report_text(report);
    size_t lines = 0;

    for (; *text != '\0'; text++) {
        lines += *text == '\n';
    }
    assert(lines == report->mistakes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes rest = bytes_of(data, size);
    struct conf_report report;
    struct conf conf;

    report = (struct conf_report){0};
    conf_init(&conf);
    while (rest.size > 0) {
        size_t n = 0;

        while (n < rest.size && rest.data[n] != '\n') {
            n++;
        }
        take_word(&conf, bytes_of(rest.data, n), &report);
        rest = bytes_skip(rest, n < rest.size ? n + 1 : n);
    }
    assert_same_shown(&conf);
    conf_check(&conf, &report);
    assert_report(&report);
    conf_report_close(&report);
    return 0;
}
