/* Parser for the values in scenario files: settings, link properties and events. */
#include "sim/scenario/parse.h"

#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "conf/table.h"
#include "conf/text.h"
#include "conf/value.h"
#include "shuffle/wire/wire.h"

enum {
    LINK_US_MAX = 60 * 1000 * 1000,
    BURST_MAX = 1000000,
    RATE_MAX = 100000, /* The most records that one source may send per second. */
    SECOND_MS = 1000,
    DAY_MS = 24 * 60 * 60 * SECOND_MS,
};

size_t scenario_find(const char *name, const void *rows, size_t row_bytes, size_t count,
        char hint[static EDIT_HINT_BYTES])
{
    const char *names[SCENARIO_GROUPS_MAX] = {NULL};

    for (size_t i = 0; i < count; i++) {
        memcpy(&names[i], (const char *)rows + i * row_bytes, sizeof(names[i]));
        if (conf_is_named(name, names[i])) {
            return i;
        }
    }
    (void)edit_hint(name, names, count, hint);
    return count;
}

struct words {
    char text[CONF_LINE_MAX + 1];
    char *items[CONF_LINE_MAX / 2 + 1];
    size_t count;
};

/* Splits at single spaces. */
static void split(const char *text, struct words *words)
{
    char *at = words->text;

    (void)snprintf(words->text, sizeof(words->text), "%s", text);
    words->count = 0;
    while (*at != '\0') {
        words->items[words->count++] = at;
        at += strcspn(at, " ");
        if (*at != '\0') {
            *at++ = '\0';
        }
    }
}

/* --- nodes ------------------------------------------------------------------- */

size_t scenario_count_nodes(const struct scenario_nodes *nodes)
{
    size_t count = 0;

    for (uint64_t node = 1; node <= SCENARIO_NODES_MAX; node++) {
        count += nodes->has[node];
    }
    return count;
}

static int add_range(
        const struct scenario *s, const char *text, struct scenario_nodes *nodes, struct error *err)
{
    /* A missing number of nodes has been reported already. */
    uint64_t most = s->nodes == 0 ? SCENARIO_NODES_MAX : s->nodes;
    size_t size = strcspn(text, "-");
    uint64_t first;
    uint64_t last;

    if (!bytes_to_u64(bytes_of(text, size), &first) ||
            !bytes_to_u64(bytes_text(text[size] == '-' ? text + size + 1 : text), &last)) {
        return error_set(err, ERR_INVALID,
                "\"%s\" is neither a node nor a range of nodes such as 1-6", text);
    }
    if (first == 0 || first > last || last > most) {
        return error_set(err, ERR_INVALID, "\"%s\": the nodes are 1 to %" PRIu64, text, most);
    }
    for (uint64_t node = first; node <= last; node++) {
        nodes->has[node] = true;
    }
    return 0;
}

/* A group with exactly this name is preferred to one that differs in case. */
static int add_group(
        const struct scenario *s, const char *name, struct scenario_nodes *nodes, struct error *err)
{
    const char *names[SCENARIO_GROUPS_MAX + 1];
    const struct scenario_group *found = NULL;
    char hint[EDIT_HINT_BYTES];

    for (size_t i = 0; i < s->groups_count; i++) {
        names[i] = s->groups[i].name;
        if (strcmp(names[i], name) == 0 || (found == NULL && conf_is_named(name, names[i]))) {
            found = &s->groups[i];
        }
    }
    if (found == NULL) {
        return error_set(err, ERR_INVALID, "there is no group \"%s\" in [groups] above%s", name,
                edit_hint(name, names, s->groups_count, hint));
    }
    for (uint64_t node = 1; node <= s->nodes; node++) {
        nodes->has[node] = nodes->has[node] || found->nodes.has[node];
    }
    return 0;
}

int scenario_parse_nodes(
        const struct scenario *s, const char *text, struct scenario_nodes *nodes, struct error *err)
{
    const char *at = text;
    char item[CONF_LINE_MAX + 1];
    int rc;

    *nodes = (struct scenario_nodes){0};
    do {
        size_t size = strcspn(at, ",");

        (void)snprintf(item, sizeof(item), "%.*s", (int)size, at);
        if (size == 0) {
            return error_set(err, ERR_INVALID,
                    "\"%s\" must be nodes like 3 or 1-6 or groups, with "
                    "commas between them",
                    text);
        }
        rc = item[0] >= '0' && item[0] <= '9' ? add_range(s, item, nodes, err)
                                              : add_group(s, item, nodes, err);
        at += size + 1;
    } while (rc == 0 && at[-1] == ',');
    return rc;
}

/* --- values -------------------------------------------------------------------- */

/* Parses a number that is followed by `unit`. Returns false if the text has another form. */
static bool has_unit(const char *text, const char *unit, double *number)
{
    size_t size = strlen(text);
    size_t unit_size = strlen(unit);

    return size > unit_size && conf_text_is_one_of(bytes_text(text + size - unit_size), unit) &&
           conf_text_to_ratio(conf_text_trim(bytes_of(text, size - unit_size)), number);
}

static int parse_us(const char *text, uint64_t *us, struct error *err)
{
    double number;
    uint64_t ms;

    if (!has_unit(text, "us", &number)) {
        number = conf_text_to_duration(bytes_text(text), &ms) ? 1000.0 * (double)ms
                                                              : LINK_US_MAX + 1.0;
    }
    if (number > LINK_US_MAX) {
        return error_set(
                err, ERR_INVALID, "\"%s\" must be a duration like 300us or 2ms, at most 1m", text);
    }
    *us = (uint64_t)number;
    return 0;
}

static int parse_share(const char *text, double *share, struct error *err)
{
    double percent;

    if (!has_unit(text, "%", &percent) || percent > 100.0) {
        return error_set(err, ERR_INVALID, "\"%s\" must be a share like 0.1%%, 0%% to 100%%", text);
    }
    *share = percent / 100.0;
    return 0;
}

static int parse_rate(const char *text, uint64_t *pace_us, struct error *err)
{
    double rate;

    if (!has_unit(text, "/s", &rate) || rate < 1.0 || rate > RATE_MAX) {
        return error_set(
                err, ERR_INVALID, "\"%s\" must be a rate like 100/s, 1/s to %d/s", text, RATE_MAX);
    }
    *pace_us = (uint64_t)(1000000.0 / rate);
    return 0;
}

/* Value types in addition to those of weft.ini. */
enum {
    MICROSECONDS = CONF_TYPES, /* Stored as a uint64_t. */
    SHARE, /* Stored as a double. */
};

static int parse(
        int type, uint64_t min, uint64_t max, const char *text, void *value, struct error *err)
{
    const struct conf_setting setting = {
            .type = (enum conf_type)type, .min = min, .max = max, .initial = "0"};

    if (type == MICROSECONDS) {
        return parse_us(text, value, err);
    }
    if (type == SHARE) {
        return parse_share(text, value, err);
    }
    return conf_value_parse(value, &setting, bytes_text(text), 0, err);
}

/* --- settings ------------------------------------------------------------------------ */

struct field {
    const char *name;
    int type; /* An enum conf_type, MICROSECONDS or SHARE. */
    size_t at; /* The offset of the value in its struct. */
    uint64_t min;
    uint64_t max;
};

/* Sets the field that is called `key`. `lines` has the line that set each field. */
static int set_field(const struct field *fields, size_t count, const char *key, const char *value,
        unsigned line, unsigned *lines, void *values, struct error *err)
{
    char hint[EDIT_HINT_BYTES];
    size_t i = scenario_find(key, fields, sizeof(fields[0]), count, hint);

    if (i == count) {
        return error_set(err, ERR_INVALID, "there is no such setting%s", hint);
    }
    if (lines[i] != 0) {
        return error_set(
                err, ERR_INVALID, "is already set in line %u: remove one of them", lines[i]);
    }
    lines[i] = line;
    return parse(fields[i].type, fields[i].min, fields[i].max, value, (char *)values + fields[i].at,
            err);
}

#define AT(field) offsetof(struct scenario, field)

/* clang-format off */
static const struct field scalars[SCENARIO_SCALARS] = {
    [SCENARIO_NODES] = {"nodes", CONF_COUNT, AT(nodes), 1, SCENARIO_NODES_MAX},
    [SCENARIO_DURATION] = {"duration", CONF_DURATION, AT(duration_ms), SECOND_MS, 7 * (uint64_t)DAY_MS},
    [SCENARIO_RUNS] = {"runs", CONF_COUNT, AT(runs), 1, SCENARIO_RUNS_MAX},
    [SCENARIO_SEED] = {"seed", CONF_COUNT, AT(seed), 0, UINT64_MAX},
    [SCENARIO_DATA_DIR] = {"data_dir", CONF_YESNO, AT(has_disk), 0, 0},
    [SCENARIO_KEYS] = {"keys", CONF_COUNT, AT(keys), 1, 10000},
    [SCENARIO_VALUE] = {"value", CONF_SIZE, AT(value_bytes), 16, 32 * 1024},
    [SCENARIO_EVERY] = {"every", CONF_DURATION, AT(every_ms), 20, DAY_MS},
};
/* clang-format on */

int scenario_parse_scalar(struct scenario *s, bool is_load, const char *key, const char *value,
        unsigned line, struct error *err)
{
    size_t first = is_load ? SCENARIO_KEYS : 0;
    size_t end = is_load ? SCENARIO_SCALARS : SCENARIO_KEYS;

    return set_field(scalars + first, end - first, key, value, line, s->lines + first, s, err);
}

/* --- links --------------------------------------------------------------------------- */

#undef AT
#define AT(field) offsetof(struct world_link, field)
#define TIB (UINT64_C(1) << 40)

/* clang-format off */
/* scenario_apply relies on each of these fields being 8 bytes long. */
static const struct field link_properties[SCENARIO_LINK_PROPERTIES] = {
    {"delay", MICROSECONDS, AT(delay_us), 0, 0},
    {"jitter", MICROSECONDS, AT(jitter_us), 0, 0},
    {"loss", SHARE, AT(loss), 0, 0},
    {"burst", CONF_RATIO, AT(burst), 0, BURST_MAX},
    {"doubled", SHARE, AT(doubled), 0, 0},
    {"reordered", SHARE, AT(reordered), 0, 0},
    {"reordered_by", MICROSECONDS, AT(reorder_us), 0, 0},
    {"datagram_bandwidth", CONF_SIZE, AT(datagram_bytes_per_s), 1, TIB},
    {"queue", CONF_SIZE, AT(queue_bytes), 1, TIB},
    {"datagram_max", CONF_SIZE, AT(datagram_max_bytes), 1, TIB},
    {"refused", SHARE, AT(refused), 0, 0},
    {"stream_bandwidth", CONF_SIZE, AT(bytes_per_s), 1, TIB},
};
/* clang-format on */

int scenario_parse_link_property(struct scenario_event *event, const char *key, const char *value,
        unsigned line, struct error *err)
{
    return set_field(link_properties, SCENARIO_LINK_PROPERTIES, key, value, line, event->lines,
            &event->link, err);
}

void scenario_apply(const struct scenario_event *event, struct world_link *link)
{
    for (size_t i = 0; i < SCENARIO_LINK_PROPERTIES; i++) {
        if (event->lines[i] != 0) {
            memcpy((char *)link + link_properties[i].at,
                    (const char *)&event->link + link_properties[i].at, sizeof(uint64_t));
        }
    }
}

bool scenario_affects_link(const struct scenario_event *event, uint64_t from, uint64_t to)
{
    const bool *nodes = event->nodes.has;
    const bool *others = event->others.has;

    return (nodes[from] && others[to]) || (!event->is_one_way && nodes[to] && others[from]);
}

/* Parses the links that an event applies to: `A B` for both directions, `A > B` for one, `A` for
 * its links to all other nodes, or nothing for all links. */
static int parse_pair(const struct scenario *s, char *const words[], size_t count,
        struct scenario_event *event, struct error *err)
{
    event->is_one_way = count == 3 && strcmp(words[1], ">") == 0;
    if (count > 2 && !event->is_one_way) {
        return error_set(err, ERR_INVALID, "must be A B for both directions, or A > B for one");
    }
    if (scenario_parse_nodes(s, count == 0 ? "all" : words[0], &event->nodes, err) != 0) {
        return ERR_INVALID;
    }
    if (count > 1) {
        return scenario_parse_nodes(s, words[count - 1], &event->others, err);
    }
    for (uint64_t node = 1; node <= s->nodes; node++) {
        event->others.has[node] = count == 0 || !event->nodes.has[node];
    }
    return 0;
}

int scenario_parse_link(
        const struct scenario *s, const char *name, struct scenario_event *event, struct error *err)
{
    struct words words;

    split(name, &words);
    return parse_pair(s, words.items + 1, words.count - 1, event, err);
}

/* --- stages and events --------------------------------------------------------------- */

int scenario_parse_stage(const struct scenario *s, const char *value, struct scenario_stage *stage,
        struct error *err)
{
    struct words words;
    char **word = words.items;

    split(value, &words);
    if (words.count != 5) {
        return error_set(err, ERR_INVALID,
                "must be NAME SOURCES SINKS RATE BYTES, as in "
                "words rack-a rack-b 100/s 100");
    }
    if (!shuffle_wire_is_stage(bytes_text(word[0])) || strcmp(word[0], "laminar") == 0) {
        return error_set(err, ERR_INVALID,
                "\"%s\" is not a valid stage name: it must be 1 to 64 of A-Z "
                "a-z 0-9 . _ -, and not laminar",
                word[0]);
    }
    (void)snprintf(stage->name, sizeof(stage->name), "%s", word[0]);
    if (scenario_parse_nodes(s, word[1], &stage->sources, err) != 0 ||
            scenario_parse_nodes(s, word[2], &stage->sinks, err) != 0 ||
            parse_rate(word[3], &stage->pace_us, err) != 0) {
        return ERR_INVALID;
    }
    return parse(CONF_SIZE, 16, 64 * 1024, word[4], &stage->record_bytes, err);
}

#define SET "nodes, as in 3 or 1-6,9"

/* clang-format off */
static const struct verb {
    const char *name;
    enum scenario_verb verb;
    enum world_fault fault;
    size_t min; /* Bounds on the number of arguments. */
    size_t max;
    const char *usage;
} verbs[] = {
    {"cut", SCENARIO_CUT, 0, 2, 3, "A B for both directions, or A > B for one"},
    {"join", SCENARIO_JOIN, 0, 2, 3, "A B for both directions, or A > B for one"},
    {"isolate", SCENARIO_CUT, 0, 1, 1, SET},
    {"rejoin", SCENARIO_JOIN, 0, 1, 1, SET},
    {"heal", SCENARIO_JOIN, 0, 0, 0, "no words"},
    {"link", SCENARIO_CHANGE, 0, 3, SIZE_MAX, "A B and elements, as in 1-3 4 loss=30%"},
    {"reset", SCENARIO_RESET, 0, 2, 2, "A B, as in 1 2-3"},
    {"kill", SCENARIO_FAULT, WORLD_KILL, 1, 1, SET},
    {"lose", SCENARIO_FAULT, WORLD_LOSE, 1, 1, SET},
    {"leave", SCENARIO_FAULT, WORLD_STOP, 1, 1, SET},
    {"restart", SCENARIO_RESTART, 0, 1, 1, SET},
    {"replace", SCENARIO_REPLACE, 0, 1, 1, SET},
    {"pause", SCENARIO_FAULT, WORLD_PAUSE, 1, 1, SET},
    {"resume", SCENARIO_FAULT, WORLD_RESUME, 1, 1, SET},
    {"freeze", SCENARIO_FAULT, WORLD_FREEZE, 1, 1, SET},
    {"thaw", SCENARIO_FAULT, WORLD_THAW, 1, 1, SET},
    {"clock", SCENARIO_CLOCK, 0, 2, 2, "nodes and a time with its sign, as in 4 +1h"},
    {"churn", SCENARIO_CHURN, 0, 3, 3, "nodes, a share per minute and a time, as in rack-a 20% 5m"},
    {"barrier", SCENARIO_BARRIER, 0, 1, 1, SET},
};
/* clang-format on */

enum {
    VERBS = COUNT_OF(verbs),
};

/* Parses the nodes of a link event, followed by its link properties, which begin at the first word
 * with an equals sign. */
static int parse_links(const struct scenario *s, char **words, size_t count,
        struct scenario_event *event, struct error *err)
{
    size_t pair = 0;
    int rc = 0;

    while (pair < count && strchr(words[pair], '=') == NULL) {
        pair++;
    }
    rc = parse_pair(s, words, pair, event, err);
    for (size_t i = pair; i < count && rc == 0; i++) {
        char *value = words[i] + strcspn(words[i], "=");

        if (*value != '\0') {
            *value++ = '\0';
        }
        rc = scenario_parse_link_property(event, words[i], value, event->line, err);
        if (rc != 0) {
            (void)error_prefix(err, rc, "%s: ", words[i]);
        }
    }
    return rc;
}

static int parse_clock(const char *text, int64_t *step_ms, struct error *err)
{
    uint64_t ms;

    if (text[0] != '+' && text[0] != '-') {
        return error_set(err, ERR_INVALID, "\"%s\" must be a time with its sign, as in +1h", text);
    }
    if (parse(CONF_DURATION, 1, 400 * (uint64_t)DAY_MS, text + 1, &ms, err) != 0) {
        return ERR_INVALID;
    }
    *step_ms = text[0] == '+' ? (int64_t)ms : -(int64_t)ms;
    return 0;
}

static int parse_arguments(const struct scenario *s, const struct verb *verb, char **words,
        size_t count, struct scenario_event *event, struct error *err)
{
    if (count < verb->min || count > verb->max) {
        return error_set(err, ERR_INVALID, "%s takes %s", verb->name, verb->usage);
    }
    if (verb->verb <= SCENARIO_RESET) {
        return parse_links(s, words, count, event, err);
    }
    if (scenario_parse_nodes(s, words[0], &event->nodes, err) != 0) {
        return ERR_INVALID;
    }
    if (verb->verb == SCENARIO_CLOCK) {
        return parse_clock(words[1], &event->clock_ms, err);
    }
    if (verb->verb != SCENARIO_CHURN) {
        return 0;
    }
    if (parse_share(words[1], &event->share, err) != 0) {
        return ERR_INVALID;
    }
    if (event->share <= 0.0) {
        return error_set(err, ERR_INVALID, "\"%s\" must be a share above 0%%", words[1]);
    }
    return parse(CONF_DURATION, 1, DAY_MS, words[2], &event->for_ms, err);
}

int scenario_parse_event(const struct scenario *s, const char *value, struct scenario_event *event,
        struct error *err)
{
    char hint[EDIT_HINT_BYTES];
    struct words words;
    size_t i;

    split(value, &words);
    if (words.count < 2) {
        return error_set(
                err, ERR_INVALID, "must be a time and an event, as in 1m cut rack-a rack-b");
    }
    if (parse(CONF_DURATION, 0, 7 * (uint64_t)DAY_MS, words.items[0], &event->at_ms, err) != 0) {
        return ERR_INVALID;
    }
    i = scenario_find(words.items[1], verbs, sizeof(verbs[0]), VERBS, hint);
    if (i == VERBS) {
        return error_set(err, ERR_INVALID, "there is no event \"%s\"%s", words.items[1], hint);
    }
    (void)snprintf(event->text, sizeof(event->text), "%s", value + (words.items[1] - words.text));
    event->verb = verbs[i].verb;
    event->fault = verbs[i].fault;
    return parse_arguments(s, &verbs[i], words.items + 2, words.count - 2, event, err);
}
