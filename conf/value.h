/* Conversion between the text of a setting and its field in struct conf.
 *
 * The accepted text depends on the type alone, and not on its source. Formatted text
 * parses to the same value. */
#pragma once

#include "base/error.h"
#include "conf/table.h"
#include "conf/text.h"

enum {
    CONF_VALUE_BYTES = 256, /* The size of any formatted value, including its NUL. */
    /* The size of the text from conf_value_phrase, including its NUL. */
    CONF_PHRASE_BYTES = 128,
};

/* Parses `text` and stores the result at offset `setting->at` in `values`, which is usually a
 * struct conf.
 *
 * Surrounding whitespace, quotes and a trailing comment are stripped first. A text setting cannot
 * have a comment, because the comment could be meant as part of the value. For a list, the value is
 * appended together with `line`, and an empty text adds nothing. On ERR_INVALID and ERR_FULL the
 * field is unchanged. */
int conf_value_parse(void *values, const struct conf_setting *setting, struct bytes text,
        unsigned line, struct error *err);

/* Removes all items of a list setting. */
void conf_value_clear(struct conf *conf, const struct conf_setting *setting);

/* Returns the items of a list setting, or NULL if the setting is a scalar. */
const struct conf_list *conf_value_list(
        const struct conf *conf, const struct conf_setting *setting);

/* Formats item `i` of a list, or a scalar if `i` is 0. Returns `text`. */
const char *conf_value_format(const struct conf *conf, const struct conf_setting *setting, size_t i,
        char text[static CONF_VALUE_BYTES]);

/* Formats a number in the setting's unit. Returns `text`. */
const char *conf_value_number(
        const struct conf_setting *setting, uint64_t number, char text[static CONF_TEXT_BYTES]);

/* Describes what the setting accepts: "a duration between 50ms and 1m". Returns
 * `text`. */
const char *conf_value_phrase(
        const struct conf_setting *setting, char text[static CONF_PHRASE_BYTES]);
