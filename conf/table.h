/* The table of settings.
 *
 * Each row holds everything about one setting: name, type, bounds, default and help.
 * Reading, checking, printing and documenting settings are loops over this table.
 *
 * Comparisons of names ignore case and surrounding whitespace, and treat `-` and `_` as equal
 * (base/edit_distance.h). */
#pragma once

#include "conf/conf.h"

/* The type of a setting. Each comment gives the C type of the setting's field. */
enum conf_type {
    CONF_TEXT, /* char[max + 1] */
    CONF_PATH, /* char[max + 1] */
    CONF_BIND, /* struct addr. The address may be a wildcard, and the port may be 0. */
    CONF_LISTEN, /* struct conf_listen */
    CONF_ADVERTISE, /* struct addr. ADDR_NONE lets the node choose the address. */
    CONF_SEEDS, /* struct conf_list */
    CONF_PEERS, /* struct conf_list */
    CONF_DURATION, /* uint64_t, in milliseconds. */
    CONF_INTERVAL, /* uint64_t, in milliseconds. 0 is allowed even if it is below `min`. */
    CONF_SIZE, /* uint64_t, in bytes. */
    CONF_AUTO_SIZE, /* uint64_t, in bytes. The value `auto` is stored as 0. */
    CONF_COUNT, /* uint64_t. An empty value is stored as 0. */
    CONF_RATIO, /* double */
    CONF_YESNO, /* enum conf_yesno */
    CONF_PROTOCOL, /* enum conf_protocol */
    CONF_LEVEL, /* enum log_level */
    CONF_FORMAT, /* enum conf_log_format */
    CONF_TYPES,
};

struct conf_setting {
    const char *section;
    const char *key;
    enum conf_type type;
    size_t at; /* The offset of the setting's field in struct conf. */
    uint64_t min; /* `min` and `max` limit a number's value, or a text's length in bytes. */
    uint64_t max;
    const char *initial; /* The default value as text, which may be empty. */
    const char *example; /* The value that the sample file shows if the default is empty. */
    const char *help; /* The description for the manual, in complete sentences. */
};

extern const struct conf_setting conf_table[];

bool conf_is_list(const struct conf_setting *setting);
bool conf_is_text(const struct conf_setting *setting); /* True for CONF_TEXT and CONF_PATH. */
bool conf_may_be_empty(const struct conf_setting *setting);

/* True if `name` is a spelling of the name `known`, under the rules above. */
bool conf_is_named(const char *name, const char *known);

/* Returns the setting, or NULL if there is none. If `key` is NULL, returns the section's first
 * setting. */
const struct conf_setting *conf_find(const char *section, const char *key);

enum {
    CONF_VARIABLE_BYTES = 64, /* Room for the longest WEFT_<SECTION>_<KEY>_FILE. */
    CONF_HINT_BYTES = 160,
};

/* Writes the name of a setting's environment variable, and returns `name`. */
const char *conf_variable(
        const struct conf_setting *setting, char name[static CONF_VARIABLE_BYTES]);

/* Suggestions for unknown names. Each function writes the end of a sentence, "; the
 * nearest is NAME", and returns it. If no name is near, or several are equally near,
 * the hint refers to weft(1). */
const char *conf_hint_section(const char *name, char hint[static CONF_HINT_BYTES]);

/* Suggests a setting, which may be in another section. */
const char *conf_hint_setting(
        const char *section, const char *key, char hint[static CONF_HINT_BYTES]);

/* Suggests an environment variable. `name` must begin with WEFT_. */
const char *conf_hint_variable(const char *name, char hint[static CONF_HINT_BYTES]);

/* True if `name`, which begins with WEFT_, is the variable of a setting, is a likely typo
 * of one, or lacks only its section, as WEFT_BIND does. */
bool conf_resembles_variable(const char *name);

/* Assigns a value to one setting. If the text is invalid, the setting keeps its value and an error
 * is added to the report. For a list, `text` may contain several items, and replaces any items from
 * another source. Setting a scalar twice in a file is an error. */
void conf_assign(struct conf *conf, const struct conf_setting *setting, struct bytes text,
        struct conf_origin origin, struct conf_report *report);

/* Reports an error in a setting. If `line` is 0, the error is attributed to the setting's
 * origin. */
void conf_report_setting(struct conf_report *report, const struct conf *conf,
        const struct conf_setting *setting, unsigned line, const char *format, ...)
        __attribute__((format(printf, 5, 6)));
