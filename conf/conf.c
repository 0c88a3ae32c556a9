#include "conf/conf.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "conf/text.h"
#include "conf/value.h"

enum {
    LINE_BYTES = 2048, /* The longest error message. Longer ones are truncated. */
    KEY_DIGITS_MIN = 32, /* Half of a cluster key. */
    ORIGIN_BYTES = CONF_FILE_BYTES + 32,
    FRAME_MARGIN_BYTES = 16 << 20, /* The memory budget must exceed max_frame by this much. */
    OVERHEAD_MIB = 256, /* The manual advises twice the memory budget plus this much memory. */
};

/* --- the report --- */

void conf_report_close(struct conf_report *report)
{
    free(report->text);
    *report = (struct conf_report){0};
}

/* Overwrites whatever may be a cluster key or a part of one, because an error quotes the text that
 * it rejects, and is often logged. A hash in a path is left alone. */
static void hide_keys(char *text)
{
    for (size_t at = 0; text[at] != '\0';) {
        size_t size = strspn(text + at, "0123456789abcdefABCDEF");
        bool is_in_path = (at > 0 && text[at - 1] == '/') || text[at + size] == '/';

        if (size >= KEY_DIGITS_MIN && !is_in_path) {
            memset(text + at, '*', size);
        }
        at += MAX(size, 1);
    }
}

void conf_report_add(struct conf_report *report, const char *format, ...)
{
    char raw[LINE_BYTES];
    char line[LINE_BYTES];
    size_t size;
    va_list args;

    report->mistakes++;
    va_start(args, format);
    (void)vsnprintf(raw, sizeof(raw), format, args);
    va_end(args);
    hide_keys(raw);
    (void)format_printable(bytes_text(raw), line, sizeof(line) - 1);
    (void)strcat(line, "\n");
    size = strlen(line);
    report->text = xrealloc(report->text, report->size + size + 1);
    memcpy(report->text + report->size, line, size + 1);
    report->size += size;
}

const char *conf_report_text(const struct conf_report *report)
{
    return report->text != NULL ? report->text : "";
}

/* Returns the name of the origin CONF_FLAG. */
static const char *flag_origin(const struct conf *conf)
{
    return conf->is_embedded ? "settings" : "flag";
}

/* Formats an origin as `default`, `FILE:LINE`, `env WEFT_…`, `flag` or `settings`, and returns
 * `text`. */
static const char *origin_text(const struct conf *conf, const struct conf_setting *setting,
        struct conf_origin origin, char text[static ORIGIN_BYTES])
{
    char name[CONF_VARIABLE_BYTES];

    if (origin.source == CONF_FILE) {
        (void)snprintf(text, ORIGIN_BYTES, "%s:%u", conf->file, origin.line);
    } else if (origin.source == CONF_ENV || origin.source == CONF_ENV_FILE) {
        (void)snprintf(text, ORIGIN_BYTES, "env %s%s", conf_variable(setting, name),
                origin.source == CONF_ENV ? "" : "_FILE");
    } else {
        (void)snprintf(text, ORIGIN_BYTES, "%s",
                origin.source == CONF_FLAG ? flag_origin(conf) : "default");
    }
    return text;
}

void conf_report_setting(struct conf_report *report, const struct conf *conf,
        const struct conf_setting *setting, unsigned line, const char *format, ...)
{
    struct conf_origin origin = conf->origins[setting - conf_table];
    char place[ORIGIN_BYTES];
    char sentence[LINE_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(sentence, sizeof(sentence), format, args);
    va_end(args);
    origin.line = line != 0 ? line : origin.line;
    conf_report_add(report, "%s: %s.%s: %s", origin_text(conf, setting, origin, place),
            setting->section, setting->key, sentence);
}

/* --- setting values --- */

/* A setting whose default is empty keeps its zeroed field. */
void conf_init(struct conf *conf)
{
    memset(conf, 0, sizeof(*conf));
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];

        if (setting->initial[0] != '\0') {
            int rc = conf_value_parse(conf, setting, bytes_text(setting->initial), 0, NULL);

            assert(rc == 0); /* Every default must be valid. */
        }
    }
}

/* Assigns the items in `text` to a list. If `is_added` is set, they are appended to the items from
 * the same source; otherwise they replace the list. A later flag can clear the list with an empty
 * value. In a file, such a value is usually an unset variable of a template, so it adds nothing. */
static void assign_list(struct conf *conf, const struct conf_setting *setting, struct bytes text,
        bool is_added, struct conf_report *report)
{
    struct conf_origin origin = conf->origins[setting - conf_table];
    struct bytes item;
    struct error err;
    bool has_item;

    /* Remove quotes around the whole list. A failure is ignored, because the items may be quoted
     * individually instead. */
    (void)conf_text_unquote(&text, NULL);
    has_item = conf_text_item(&text, &item);
    if (!is_added || (!has_item && origin.source != CONF_FILE)) {
        conf_value_clear(conf, setting);
    }
    for (; has_item; has_item = conf_text_item(&text, &item)) {
        if (conf_value_parse(conf, setting, item, origin.line, &err) != 0) {
            conf_report_setting(report, conf, setting, 0, "%s", err.text);
        }
    }
}

static void add_override(struct conf *conf, struct conf_override override)
{
    assert(conf->overrides_count < CONF_OVERRIDES_MAX);
    conf->overrides[conf->overrides_count++] = override;
}

/* Records each line of the file from which the setting has its value. The setting's origin is the
 * last of these lines. */
static void note_overridden_lines(
        struct conf *conf, const struct conf_setting *setting, enum conf_source source)
{
    const struct conf_list *list = conf_value_list(conf, setting);
    unsigned index = (unsigned)(setting - conf_table);
    unsigned last = conf->origins[index].line;

    for (size_t i = 0; list != NULL && i < list->count; i++) {
        unsigned line = list->items[i].line;

        if (line != last && (i == 0 || line != list->items[i - 1].line)) {
            add_override(conf, (struct conf_override){index, line, source});
        }
    }
    add_override(conf, (struct conf_override){index, last, source});
}

const char *conf_override_text(
        const struct conf *conf, size_t i, char text[static CONF_OVERRIDE_BYTES])
{
    const struct conf_override *override = &conf->overrides[i];
    const struct conf_setting *setting = &conf_table[override->setting];
    char name[CONF_VARIABLE_BYTES];

    (void)snprintf(text, CONF_OVERRIDE_BYTES,
            "%s:%u: %s.%s is overridden by the environment variable %s%s; unset the variable or "
            "remove the line",
            conf->file, override->line, setting->section, setting->key,
            conf_variable(setting, name), override->source == CONF_ENV ? "" : "_FILE");
    return text;
}

void conf_assign(struct conf *conf, const struct conf_setting *setting, struct bytes text,
        struct conf_origin origin, struct conf_report *report)
{
    struct conf_origin *known = &conf->origins[setting - conf_table];
    bool is_added = known->source == origin.source;
    struct error err;

    if (is_added && origin.source == CONF_FILE && !conf_is_list(setting)) {
        conf_report_setting(report, conf, setting, origin.line,
                "is already set on line %u; remove one of the two lines", known->line);
        return;
    }
    if (known->source == CONF_FILE &&
            (origin.source == CONF_ENV || origin.source == CONF_ENV_FILE)) {
        note_overridden_lines(conf, setting, origin.source);
    }
    *known = origin;
    if (conf_is_list(setting)) {
        assign_list(conf, setting, text, is_added, report);
    } else if (conf_value_parse(conf, setting, text, 0, &err) != 0) {
        conf_report_setting(report, conf, setting, 0, "%s", err.text);
    }
}

void conf_set(struct conf *conf, const char *assignment, struct conf_report *report)
{
    size_t size = strcspn(assignment, "=");
    const struct conf_setting *setting;
    char section[CONF_NAME_BYTES];
    char hint[CONF_HINT_BYTES];
    char *key;

    (void)snprintf(section, sizeof(section), "%.*s", (int)size, assignment);
    key = strchr(section, '.');
    if (key == NULL || size >= sizeof(section) || assignment[size] == '\0') {
        conf_report_add(report, "%s: \"%s\" must be section.key=value, as in gossip.interval=250ms",
                flag_origin(conf), assignment);
        return;
    }
    *key++ = '\0';
    setting = conf_find(section, key);
    if (setting == NULL) {
        conf_report_add(report, "%s: %s.%s: there is no such setting%s", flag_origin(conf), section,
                key, conf_hint_setting(section, key, hint));
        return;
    }
    conf_assign(conf, setting, bytes_text(assignment + size + 1),
            (struct conf_origin){.source = CONF_FLAG}, report);
}

/* --- rules between settings --- */

/* A constraint on two settings of [shuffle]: low + between <= high. */
struct order {
    const char *low;
    const char *high;
    uint64_t between;
};

static uint64_t number_of(const struct conf *conf, const struct conf_setting *setting)
{
    return *(const uint64_t *)(const void *)((const char *)conf + setting->at);
}

/* Checks one constraint. A violation is attributed to the setting that was set last, because the
 * other setting may still have its default. */
static void check_order(const struct conf *conf, const struct order *o, struct conf_report *report)
{
    const struct conf_setting *settings[] = {
            conf_find("shuffle", o->low), conf_find("shuffle", o->high)};
    struct conf_origin low = conf->origins[settings[0] - conf_table];
    struct conf_origin high = conf->origins[settings[1] - conf_table];
    bool is_high = high.source > low.source || (high.source == low.source && high.line > low.line);
    const struct conf_setting *setting = settings[is_high];
    const struct conf_setting *other = settings[!is_high];
    uint64_t limit = number_of(conf, other);
    char value[CONF_TEXT_BYTES];
    char bound[CONF_TEXT_BYTES];
    char text[CONF_TEXT_BYTES];

    if (number_of(conf, settings[0]) + o->between <= number_of(conf, settings[1])) {
        return;
    }
    conf_report_setting(report, conf, setting, 0, "%s must be at %s %s, because shuffle.%s is %s",
            conf_value_number(setting, number_of(conf, setting), value), is_high ? "least" : "most",
            conf_value_number(setting, is_high ? limit + o->between : limit - o->between, bound),
            other->key, conf_value_number(other, limit, text));
}

static const struct order orders[] = {
        {"max_frame", "memory_budget", FRAME_MARGIN_BYTES},
        {"window", "memory_budget", 0},
        {"reconnect_min", "reconnect_max", 0},
};

/* Without a cluster key nothing is authenticated, so a port that is open to the network must be
 * allowed explicitly. */
static void check_open(const struct conf *conf, const char *section, const struct addr *bind,
        struct conf_report *report)
{
    char text[ADDR_TEXT_BYTES];

    if (conf->security.insecure || conf_has_key(conf) || addr_is_loopback(bind)) {
        return;
    }
    conf_report_setting(report, conf, conf_find(section, "bind"), 0,
            "\"%s\" is open to the network, where anyone could join the cluster and read its data; "
            "create a cluster key with \"weft keys gen > FILE\" and set security.key_file, or "
            "allow unencrypted traffic with security.insecure = yes",
            addr_format(bind, text));
}

static const char *any_host(const struct addr *other)
{
    return other->family == ADDR_IPV4 ? "0.0.0.0" : "[::]";
}

/* A node on a loopback address cannot reach seeds on other hosts. A seed that is given by host name
 * is checked by the running node, once the name has been resolved. */
static void check_seeds(const struct conf *conf, struct conf_report *report)
{
    const struct addr *bind = &conf->gossip.bind;

    for (size_t i = 0; addr_is_loopback(bind) && i < conf->cluster.seed.count; i++) {
        char own[ADDR_TEXT_BYTES];
        char text[CONF_VALUE_BYTES];
        struct addr seed;

        (void)conf_value_format(conf, conf_find("cluster", "seed"), i, text);
        if (!addr_parse(bytes_text(text), &seed) || addr_is_loopback(&seed)) {
            continue;
        }
        conf_report_setting(report, conf, conf_find("gossip", "bind"), 0,
                "\"%s\" is a loopback address, from which the seed %s cannot be reached; bind to "
                "%s:%u",
                addr_format(bind, own), text, any_host(&seed), (unsigned)bind->port);
        return;
    }
}

/* Rejects a configuration in which a node that gossips over the network would advertise a loopback
 * address for its shuffle. */
static void check_shuffle(const struct conf *conf, struct conf_report *report)
{
    char text[ADDR_TEXT_BYTES];

    if (!addr_is_loopback(&conf->shuffle.bind) || addr_is_loopback(&conf->gossip.bind) ||
            conf->shuffle.advertise.family != ADDR_NONE) {
        return;
    }
    conf_report_setting(report, conf, conf_find("shuffle", "bind"), 0,
            "\"%s\" is a loopback address but gossip.bind is not, so other nodes would find this "
            "node and be unable to connect; bind to %s:%u",
            addr_format(&conf->shuffle.bind, text), any_host(&conf->gossip.bind),
            (unsigned)conf->shuffle.bind.port);
}

static void check_peers(const struct conf *conf, struct conf_report *report)
{
    const struct conf_item *items = conf->shuffle.peer.items;

    for (size_t i = 0; i < conf->shuffle.peer.count; i++) {
        uint64_t id = items[i].id;
        size_t first = 0;

        while (items[first].id != id) {
            first++;
        }
        if (first < i || id == conf->node.id) {
            conf_report_setting(report, conf, conf_find("shuffle", "peer"), items[i].line,
                    "node %llu is %s", (unsigned long long)id,
                    first < i ? "listed twice" : "this node itself");
        }
    }
}

void conf_check(struct conf *conf, struct conf_report *report)
{
    check_open(conf, "gossip", &conf->gossip.bind, report);
    check_open(conf, "shuffle", &conf->shuffle.bind, report);
    check_seeds(conf, report);
    check_shuffle(conf, report);
    for (size_t i = 0; i < COUNT_OF(orders); i++) {
        check_order(conf, &orders[i], report);
    }
    check_peers(conf, report);
    if (conf->gossip.min_mean_ms == 0) {
        conf->gossip.min_mean_ms = conf->gossip.interval_ms;
    }
}

/* --- the system's memory limit --- */

/* Appends the settings that must be lowered to fit the limit, unless even the smallest budget is
 * too large. Records get a third of the memory, because the node may use twice its budget. The KV
 * entries of other nodes get an eighth. */
static void advise_settings(
        const struct conf *conf, uint64_t limit_mib, char text[static CONF_WARNING_BYTES])
{
    uint64_t budget = (limit_mib / 3) << 20;
    const struct {
        const struct conf_setting *setting;
        uint64_t max;
    } advice[] = {
            {conf_find("shuffle", "memory_budget"), budget},
            {conf_find("shuffle", "max_frame"), budget - FRAME_MARGIN_BYTES},
            {conf_find("shuffle", "window"), budget},
            {conf_find("kv", "max_remote"), (limit_mib / 8) << 20},
    };
    const char *separator = ", or set";

    if (budget < conf_find("shuffle", "memory_budget")->min) {
        return;
    }
    for (size_t i = 0; i < COUNT_OF(advice); i++) {
        const struct conf_setting *setting = advice[i].setting;
        char value[CONF_TEXT_BYTES];

        if (number_of(conf, setting) > advice[i].max) {
            format_append(text, CONF_WARNING_BYTES, "%s %s.%s=%s", separator, setting->section,
                    setting->key, conf_text_size(advice[i].max, value));
            separator = " and";
        }
    }
}

bool conf_memory_warning(const struct conf *conf, uint64_t limit_bytes, uint64_t hard_limit_bytes,
        char text[static CONF_WARNING_BYTES])
{
    uint64_t budget = conf->shuffle.memory_budget_bytes;
    uint64_t keys = conf->kv.max_remote_bytes;

    if (limit_bytes >= budget + keys) {
        return false;
    }
    (void)snprintf(text, CONF_WARNING_BYTES,
            "the system limits this node to %" PRIu64 " MiB of memory, which is less than its "
            "settings allow, so it may be %s under load; raise that limit to %" PRIu64 " MiB",
            limit_bytes >> 20, hard_limit_bytes < budget + keys ? "killed" : "throttled",
            MAX((2 * budget) >> 20, (budget + keys) >> 20) + OVERHEAD_MIB);
    advise_settings(conf, limit_bytes >> 20, text);
    return true;
}

/* --- settings as text --- */

void conf_show(const struct conf *conf, FILE *out)
{
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];
        struct conf_origin origin = conf->origins[i];
        const struct conf_list *list = conf_value_list(conf, setting);
        size_t count = list != NULL ? list->count : 1;
        char place[ORIGIN_BYTES];
        char value[CONF_VALUE_BYTES] = "";

        if (i == 0 || strcmp(setting->section, conf_table[i - 1].section) != 0) {
            (void)fprintf(out, "%s[%s]\n", i > 0 ? "\n" : "", setting->section);
        }
        for (size_t item = 0; item == 0 || item < count; item++) {
            if (count > 0) { /* An empty list is printed as an empty value. */
                (void)conf_value_format(conf, setting, item, value);
            }
            if (count > 0 && list != NULL) {
                origin.line = list->items[item].line;
            }
            (void)fprintf(out, "# %s\n%s =%s%s\n", origin_text(conf, setting, origin, place),
                    setting->key, value[0] != '\0' ? " " : "", value);
        }
    }
}
