#include "conf/manual/settings_text.h"

#include <string.h>

#include "base/text/columns.h"
#include "conf/value.h"

enum {
    COLUMNS = 78, /* of the sample file */
};

static bool begins_section(size_t i)
{
    return i == 0 || strcmp(conf_table[i].section, conf_table[i - 1].section) != 0;
}

/* Prints one paragraph of comment, wrapped at spaces. */
static void print_comment(const char *text, FILE *out)
{
    (void)fputs("# ", out);
    columns_put_wrapped(out, COLUMNS, "#", 2, text);
}

void settings_print_sample(FILE *out)
{
    print_comment("Weft's settings. A line that begins with a semicolon shows "
                  "the default, or an example if the default is empty.",
            out);
    print_comment("WEFT_<SECTION>_<KEY> in the environment overrides this "
                  "file, and --set section.key=value overrides both; see "
                  "weft(1).",
            out);
    print_comment("A duration is written as 250ms, 0.5s or 1h30m, and a size "
                  "as 8192, 8KiB or 16M.",
            out);
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];
        char phrase[CONF_PHRASE_BYTES];
        char accepts[CONF_PHRASE_BYTES + 64];

        (void)fputc('\n', out);
        if (begins_section(i)) {
            (void)fprintf(out, "[%s]\n\n", setting->section);
        }
        print_comment(setting->help, out);
        (void)snprintf(accepts, sizeof(accepts), "The value must be %s.%s",
                conf_value_phrase(setting, phrase),
                conf_is_list(setting) ? " The setting can be repeated." : "");
        print_comment(accepts, out);
        if (setting->initial[0] == '\0') {
            print_comment("The default is empty.", out);
        }
        (void)fprintf(out, ";%s = %s\n", setting->key,
                setting->initial[0] == '\0' ? setting->example : setting->initial);
    }
}

/* In mdoc each sentence begins on a line of its own. */
static void print_sentences(const char *text, FILE *out)
{
    for (; *text != '\0'; text++) {
        bool is_end = text[0] == '.' && text[1] == ' ';

        (void)fputs(is_end ? ".\n" : (char[]){*text, '\0'}, out);
        text += is_end;
    }
    (void)fputc('\n', out);
}

static void print_manual_item(const struct conf_setting *setting, FILE *out)
{
    char phrase[CONF_PHRASE_BYTES];

    (void)fprintf(out, ".It Ic %s\n", setting->key);
    print_sentences(setting->help, out);
    (void)fprintf(out, "The value must be %s", conf_value_phrase(setting, phrase));
    if (conf_is_list(setting)) {
        (void)fprintf(out, ".\nThe setting can be repeated up to %llu times.\n",
                (unsigned long long)setting->max);
    } else if (setting->initial[0] == '\0') {
        (void)fprintf(out, ".\nThe default is empty.\n");
    } else {
        (void)fprintf(out, ".\nThe default is\n.Ql %s .\n", setting->initial);
    }
}

void settings_print_manual(FILE *out)
{
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        if (begins_section(i)) {
            (void)fprintf(out, "%s.Ss [%s]\n.Bl -tag -width Ds\n", i > 0 ? ".El\n" : "",
                    conf_table[i].section);
        }
        print_manual_item(&conf_table[i], out);
    }
    (void)fprintf(out, ".El\n");
}
