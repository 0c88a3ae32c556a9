/* The value of one setting: from text into its field, and back.
 *
 * The accepted text depends on the type alone, and not on its source. Formatted text
 * parses to the same value. */
#pragma once

#include "base/error.h"
#include "conf/table.h"
#include "conf/text.h"

enum {
    CONF_VALUE_BYTES = 256, /* any value as text, with its NUL */
    /* description of the accepted text, with its NUL */
    CONF_PHRASE_BYTES = 128,
};

/* `values` is a struct conf, or another struct in which `setting->at` is an offset.
 *
 * Checks `text` and stores it without space, quotes or a comment around it. A list gets
 * one more item; empty text empties it. A text setting takes no comment, which could be
 * a part of the text. On ERR_INVALID and ERR_FULL the field is unchanged. `line` is
 * stored with an item of a list. */
int conf_value_parse(void *values, const struct conf_setting *setting, struct bytes text,
        unsigned line, struct error *err);

/* NULL for a scalar. */
const struct conf_list *conf_value_list(
        const struct conf *conf, const struct conf_setting *setting);

/* The value as text; `i` is the item of a list, 0 for a scalar. Returns `text`. */
const char *conf_value_format(const struct conf *conf, const struct conf_setting *setting, size_t i,
        char text[static CONF_VALUE_BYTES]);

/* A number in the setting's unit. Returns `text`. */
const char *conf_value_number(
        const struct conf_setting *setting, uint64_t number, char text[static CONF_TEXT_BYTES]);

/* Describes what the setting accepts: "a duration between 50ms and 1m". Returns
 * `text`. */
const char *conf_value_phrase(
        const struct conf_setting *setting, char text[static CONF_PHRASE_BYTES]);
