#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"
#include "conf/table.h"
#include "conf/text.h"
#include "conf/value.h"
#include "kv/state.h"
#include "sim/scenario/parse.h"

enum {
    KEY_BYTES = 16, /* The longest name of a generated KV entry. */
    OWN_KEYS_BYTES = 16 * 1024, /* Room reserved for the node's own KV entries. */
};

/* The sections of a scenario file. SETTINGS and the values after it are sections of weft.ini. */
enum section {
    SCENARIO,
    GROUPS,
    LINK,
    LOAD,
    EVENTS,
    SETTINGS,
    SECTIONS = SETTINGS + 4,
};

static const char *const sections[SECTIONS] = {
        "scenario", "groups", "link", "load", "events", "gossip", "kv", "shuffle", "checkpoint"};

/* --- lists ----------------------------------------------------------------------- */

static int check_room(size_t count, size_t most, const char *what, struct error *err)
{
    return count < most ? 0 : error_set(err, ERR_INVALID, "there may be %zu %s", most, what);
}

static int add_group(struct scenario *s, const char *name, const char *value, struct error *err)
{
    struct scenario_group *group = &s->groups[s->groups_count];

    if (check_room(s->groups_count, SCENARIO_GROUPS_MAX, "groups with all", err) != 0) {
        return ERR_INVALID;
    }
    if (strlen(name) >= SCENARIO_NAME_BYTES || strcspn(name, " \t,>=") != strlen(name) ||
            (name[0] >= '0' && name[0] <= '9')) {
        return error_set(err, ERR_INVALID,
                "is not a valid group name: it must be at most %d bytes without spaces, commas or "
                ">, and not begin with a digit",
                SCENARIO_NAME_BYTES - 1);
    }
    for (size_t i = 0; i < s->groups_count; i++) {
        if (strcmp(s->groups[i].name, name) == 0) {
            return error_set(err, ERR_INVALID, "is a group already");
        }
    }
    if (scenario_parse_nodes(s, value, &group->nodes, err) != 0) {
        return ERR_INVALID;
    }
    (void)snprintf(group->name, sizeof(group->name), "%s", name);
    s->groups_count++;
    return 0;
}

static int add_stage(struct scenario *s, const char *value, struct error *err)
{
    int rc = check_room(s->stages_count, SCENARIO_STAGES_MAX, "stages", err);

    if (rc == 0) {
        rc = scenario_parse_stage(s, value, &s->stages[s->stages_count], err);
    }
    s->stages_count += rc == 0 ? 1 : 0;
    return rc;
}

/* `text` describes an event, or is the name of a section of links. */
static int add_event(struct scenario *s, unsigned line, const char *text,
        int (*parse)(
                const struct scenario *, const char *, struct scenario_event *, struct error *),
        struct error *err)
{
    struct scenario_event *event = &s->events[s->events_count];
    int rc = check_room(s->events_count, SCENARIO_EVENTS_MAX, "events and sections of links", err);

    if (rc == 0) {
        *event = (struct scenario_event){.line = line, .verb = SCENARIO_CHANGE};
        rc = parse(s, text, event, err);
    }
    s->events_count += rc == 0 ? 1 : 0;
    return rc;
}

/* --- settings of the nodes ------------------------------------------------------------ */

/* Returns true if a setting of weft.ini has an effect in a simulation. */
static bool is_simulated(const struct conf_setting *setting)
{
    size_t i = SETTINGS;

    while (i < SECTIONS && strcmp(setting->section, sections[i]) != 0) {
        i++;
    }
    return i < SECTIONS && strcmp(setting->key, "bind") != 0 &&
           strcmp(setting->key, "advertise") != 0 && strcmp(setting->key, "peer") != 0;
}

static int set_setting(struct scenario *s, unsigned line, const char *section, const char *key,
        const char *value, struct error *err)
{
    const struct conf_setting *setting = conf_find(section, key);
    char hint[CONF_HINT_BYTES];

    if (setting == NULL) {
        return error_set(err, ERR_INVALID, "there is no such setting%s",
                conf_hint_setting(section, key, hint));
    }
    if (!is_simulated(setting)) {
        return error_set(err, ERR_INVALID, "has no effect in a simulation: remove it");
    }
    conf_assign(
            s->conf, setting, bytes_text(value), (struct conf_origin){CONF_FILE, line}, s->report);
    return 0;
}

/* --- sections --------------------------------------------------------------------- */

/* Replaces each run of whitespace between words with a single space. */
static const char *plain_words(struct bytes from, char text[static CONF_LINE_MAX + 1])
{
    size_t size = 0;

    assert(from.size <= CONF_LINE_MAX);
    while (from.size > 0) {
        struct bytes rest = conf_text_skip(from);
        bool is_space = rest.size < from.size;

        text[size++] = is_space ? ' ' : (char)from.data[0];
        from = is_space ? rest : bytes_skip(from, 1);
    }
    text[size] = '\0';
    return text;
}

static int enter_section(struct scenario *s, const char *name, struct error *err)
{
    struct bytes word = bytes_of(name, strcspn(name, " "));
    char hint[EDIT_HINT_BYTES];

    s->section = edit_is_same(word, bytes_text(sections[LINK]))
                         ? LINK
                         : scenario_find(name, sections, sizeof(sections[0]), SECTIONS, hint);
    if (s->section == SECTIONS) {
        return conf_find(name, NULL) != NULL
                       ? error_set(err, ERR_INVALID, "has no effect in a simulation: remove it")
                       : error_set(err, ERR_INVALID, "there is no such section%s", hint);
    }
    if (s->section == SCENARIO || s->section >= SETTINGS) {
        return 0;
    }
    if (s->lines[SCENARIO_NODES] == 0) {
        return error_set(err, ERR_INVALID, "[scenario] with nodes = N must be above this section");
    }
    return s->section == LINK ? add_event(s, 0, name, scenario_parse_link, err) : 0;
}

/* The group `all` is known as soon as the number of nodes is. */
static void add_all(struct scenario *s)
{
    struct scenario_group *all = &s->groups[0];

    (void)snprintf(all->name, sizeof(all->name), "all");
    for (uint64_t node = 1; node <= s->nodes; node++) {
        all->nodes.has[node] = true;
    }
    s->groups_count = 1;
}

/* --- the file ------------------------------------------------------------------------ */

static bool on_section(void *owner, unsigned line, const char *name)
{
    struct scenario *s = owner;
    char text[CONF_LINE_MAX + 1];
    struct error err;

    name = plain_words(bytes_text(name), text);
    if (s->groups_count == 0 && s->lines[SCENARIO_NODES] != 0) {
        add_all(s);
    }
    if (enter_section(s, name, &err) != 0) {
        conf_report_add(s->report, "%s:%u: [%s]: %s", s->conf->file, line, name, err.text);
        return false;
    }
    return true;
}

static int set(struct scenario *s, unsigned line, const char *section, const char *key,
        const char *value, struct error *err)
{
    switch (s->section) {
    case SCENARIO:
        return scenario_parse_scalar(s, false, key, value, line, err);
    case GROUPS:
        return add_group(s, key, value, err);
    case LINK:
        return scenario_parse_link_property(&s->events[s->events_count - 1], key, value, line, err);
    case LOAD:
        return conf_is_named(key, "stage") ? add_stage(s, value, err)
                                           : scenario_parse_scalar(s, true, key, value, line, err);
    case EVENTS:
        return conf_is_named(key, "at")
                       ? add_event(s, line, value, scenario_parse_event, err)
                       : error_set(err, ERR_INVALID, "an event is written at = TIME EVENT");
    default:
        return set_setting(s, line, section, key, value, err);
    }
}

static void on_pair(
        void *owner, unsigned line, const char *section, const char *key, const char *value)
{
    struct scenario *s = owner;
    struct bytes plain = conf_text_uncomment(bytes_text(value));
    char texts[2][CONF_LINE_MAX + 1];
    struct error err;

    /* Malformed quotes are left in place, and make the value invalid. */
    (void)conf_text_unquote(&plain, NULL);
    section = plain_words(bytes_text(section), texts[0]);
    if (set(s, line, section, key, plain_words(plain, texts[1]), &err) != 0) {
        conf_report_add(s->report, "%s:%u: %s.%s: %s", s->conf->file, line, section, key, err.text);
    }
}

/* Checks the operator's settings while their lines are known. */
static void begin_scenario(
        struct scenario *s, struct conf *conf, const char *file, struct conf_report *report)
{
    struct conf *copy = xmalloc(sizeof(*copy));

    memset(s, 0, sizeof(*s));
    s->conf = conf;
    s->report = report;
    s->runs = 10;
    s->has_disk = conf->node.data_dir[0] != '\0';
    s->value_bytes = 64;
    s->every_ms = 10000;
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];

        if (is_simulated(setting)) {
            continue;
        }
        if (conf_is_list(setting)) {
            conf_value_clear(conf, setting);
        }
        (void)conf_value_parse(conf, setting, bytes_text(setting->initial), 0, NULL);
    }
    *copy = *conf;
    conf_check(copy, report);
    free(copy);
    (void)snprintf(conf->file, sizeof(conf->file), "%s", file);
    memset(conf->origins, 0, sizeof(conf->origins));
}

/* Limits the load, because a run keeps every record and every write in memory until it ends. */
static void check_load(const struct scenario *s)
{
    uint64_t records = 0;
    uint64_t writes = s->nodes * s->keys * (s->duration_ms / s->every_ms + 1);

    for (size_t i = 0; i < s->stages_count; i++) {
        records += scenario_count_nodes(&s->stages[i].sources) * s->duration_ms * 1000 /
                   s->stages[i].pace_us;
    }
    if (records > SCENARIO_RECORDS_MAX) {
        conf_report_add(s->report,
                "%s: load.stage: the sources send %" PRIu64
                " records in a run, and may send %d: make the rates smaller or the duration "
                "shorter",
                s->conf->file, records, SCENARIO_RECORDS_MAX);
    }
    if (writes > SCENARIO_WRITES_MAX) {
        conf_report_add(s->report,
                "%s:%u: load.keys: the nodes write %" PRIu64
                " times in a run, and may write %d times: make load.every longer",
                s->conf->file, s->lines[SCENARIO_KEYS], writes, SCENARIO_WRITES_MAX);
    }
}

static void finish_scenario(const struct scenario *s)
{
    const char *file = s->conf->file;

    if (s->lines[SCENARIO_NODES] == 0) {
        conf_report_add(s->report,
                "%s: scenario.nodes is missing: write the number of nodes, as in nodes = 3", file);
    }
    if (s->lines[SCENARIO_DURATION] == 0) {
        conf_report_add(s->report,
                "%s: scenario.duration is missing: write the virtual time of a run, as in duration "
                "= 10m",
                file);
    }
    for (size_t i = 0; s->duration_ms > 0 && i < s->events_count; i++) {
        if (s->events[i].at_ms >= s->duration_ms) {
            conf_report_add(s->report,
                    "%s:%u: events.at: the run ends before this event: make scenario.duration "
                    "longer",
                    file, s->events[i].line);
        }
    }
    check_load(s);
}

void scenario_read(struct scenario *s, struct conf *conf, const char *file,
        const struct bytes *text, struct conf_report *report)
{
    const struct conf_ini_reader reader = {.owner = s, .section = on_section, .pair = on_pair};

    begin_scenario(s, conf, file, report);
    if (text != NULL ? conf_ini_read(*text, file, &reader, report)
                     : conf_ini_read_file(file, &reader, report)) {
        finish_scenario(s);
    }
}

/* Checks that the generated KV entries fit into a node, because the run would abort otherwise. */
static void check_keys(const struct scenario *s, const struct conf *conf)
{
    uint64_t room_bytes = conf->kv.max_node_state_bytes - OWN_KEYS_BYTES;
    uint64_t key_bytes = KV_ENTRY_BYTES + KEY_BYTES + s->value_bytes;

    if (s->keys > 0 && s->value_bytes > conf->kv.max_value_bytes) {
        conf_report_add(s->report,
                "%s:%u: load.value: %" PRIu64
                " bytes are more than kv.max_value, which is %" PRIu64,
                conf->file, s->lines[SCENARIO_VALUE], s->value_bytes, conf->kv.max_value_bytes);
    }
    if (s->keys * key_bytes > room_bytes) {
        conf_report_add(s->report,
                "%s:%u: load.keys: %" PRIu64 " keys take %" PRIu64
                " bytes, and kv.max_node_state has room for %" PRIu64,
                conf->file, s->lines[SCENARIO_KEYS], s->keys, s->keys * key_bytes, room_bytes);
    }
}

void scenario_apply_flags(const struct scenario *s, const char *const sets[], size_t sets_count)
{
    for (size_t i = 0; i < sets_count; i++) {
        conf_set(s->conf, sets[i], s->report);
    }
    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];

        if (s->conf->origins[i].source == CONF_FLAG && !is_simulated(setting)) {
            conf_report_add(s->report, "flag: %s.%s: has no effect in a simulation: remove it",
                    setting->section, setting->key);
        }
    }
    if (s->report->mistakes == 0) {
        conf_check(s->conf, s->report);
    }
    if (s->report->mistakes == 0) {
        check_keys(s, s->conf);
    }
}
