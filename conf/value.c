#include "conf/value.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

enum {
    CHOICES_MAX = 5, /* Includes the terminating NULL. */
};

#define AUTO_LISTEN "127.0.0.1:7743"

/* Everything about one type: the text that it accepts, and its conversions. */
struct type {
    const char *phrase; /* Describes the accepted text. For a number, messages append the limits. */
    /* `out` and `in` are the field, or one item of a list. `out` is unchanged if the
     * text is not accepted. */
    bool (*parse)(struct bytes text, const struct conf_setting *s, void *out);
    void (*format)(const void *in, char *text);
    /* Numeric types have these conversions instead of `format`. They do not check the limits. */
    bool (*to_number)(struct bytes text, uint64_t *number);
    const char *(*from_number)(uint64_t number, char *text);
    /* Enumerated types have this table instead of `format`. Element i lists the accepted spellings
     * of value i, and the first spelling is used for formatting. */
    const char *choices[CHOICES_MAX];
};

static const struct type types[CONF_TYPES];

/* --- numbers, texts and choices --- */

static const char *format_count(uint64_t number, char *text)
{
    (void)snprintf(text, CONF_TEXT_BYTES, "%llu", (unsigned long long)number);
    return text;
}

static bool parse_number(struct bytes text, const struct conf_setting *s, void *out)
{
    uint64_t number = 0;
    bool is_empty = text.size == 0 && conf_may_be_empty(s);

    if (!is_empty && (!types[s->type].to_number(text, &number) || number > s->max ||
                             (number < s->min && (number > 0 || s->type != CONF_INTERVAL)))) {
        return false;
    }
    *(uint64_t *)out = number;
    return true;
}

static bool parse_auto_size(struct bytes text, const struct conf_setting *s, void *out)
{
    if (conf_text_is_one_of(text, "auto")) {
        *(uint64_t *)out = 0;
        return true;
    }
    return parse_number(text, s, out);
}

static const char *format_auto_size(uint64_t bytes, char *text)
{
    if (bytes != 0) {
        return conf_text_size(bytes, text);
    }
    (void)snprintf(text, CONF_TEXT_BYTES, "auto");
    return text;
}

static bool parse_ratio(struct bytes text, const struct conf_setting *s, void *out)
{
    double ratio;

    if (!conf_text_to_ratio(text, &ratio) || ratio < (double)s->min || ratio > (double)s->max) {
        return false;
    }
    *(double *)out = ratio;
    return true;
}

static void format_ratio(const void *in, char *text)
{
    (void)conf_text_ratio(*(const double *)in, text);
}

static bool parse_text(struct bytes text, const struct conf_setting *s, void *out)
{
    if (text.size < s->min || text.size > s->max) {
        return false;
    }
    (void)snprintf(out, s->max + 1, "%.*s", (int)text.size, (const char *)text.data);
    return true;
}

static void format_text(const void *in, char *text)
{
    (void)snprintf(text, CONF_VALUE_BYTES, "%s", (const char *)in);
}

static_assert(sizeof(enum conf_protocol) == sizeof(int) && sizeof(enum conf_yesno) == sizeof(int) &&
                      sizeof(enum log_level) == sizeof(int) &&
                      sizeof(enum conf_log_format) == sizeof(int),
        "a choice is stored as an int");

static bool parse_choice(struct bytes text, const struct conf_setting *s, void *out)
{
    const char *const *choices = types[s->type].choices;
    int choice = 0;

    while (choices[choice] != NULL && !conf_text_is_one_of(text, choices[choice])) {
        choice++;
    }
    if (choices[choice] == NULL) {
        return false;
    }
    memcpy(out, &choice, sizeof(choice));
    return true;
}

/* --- addresses --- */

static bool parse_bind(struct bytes text, const struct conf_setting *s, void *out)
{
    struct addr addr;

    (void)s;
    if (!addr_parse(text, &addr) || addr_is_multicast(&addr)) {
        return false;
    }
    *(struct addr *)out = addr;
    return true;
}

static void format_bind(const void *in, char *text)
{
    (void)addr_format(in, text);
}

static bool parse_listen(struct bytes text, const struct conf_setting *s, void *out)
{
    struct conf_listen listen = {{.family = ADDR_NONE}, conf_text_is_one_of(text, "auto")};

    if (listen.is_auto) {
        text = bytes_text(AUTO_LISTEN);
    }
    if (text.size > 0 && !parse_bind(text, s, &listen.addr)) {
        return false;
    }
    *(struct conf_listen *)out = listen;
    return true;
}

static void format_listen(const void *in, char *text)
{
    const struct conf_listen *listen = in;

    if (listen->is_auto) {
        (void)snprintf(text, CONF_VALUE_BYTES, "auto");
    } else if (listen->addr.family != ADDR_NONE) {
        format_bind(&listen->addr, text);
    }
}

static bool parse_advertise(struct bytes text, const struct conf_setting *s, void *out)
{
    struct addr addr = {.family = ADDR_NONE};

    (void)s;
    if (!conf_text_is_one_of(text, "auto") &&
            (addr_parse(text, &addr) ? !addr_is_target(&addr)
                                     : !addr_parse_host(text, &addr) || addr_is_wildcard(&addr) ||
                                               addr_is_multicast(&addr))) {
        return false;
    }
    *(struct addr *)out = addr;
    return true;
}

/* An address without a port is read and written without brackets. */
static void format_advertise(const void *in, char *text)
{
    const struct addr *addr = in;
    int is_ipv6 = addr->family == ADDR_IPV6;
    char full[ADDR_TEXT_BYTES];

    if (addr->family == ADDR_NONE) {
        (void)snprintf(text, CONF_VALUE_BYTES, "auto");
        return;
    }
    (void)addr_format(addr, full);
    if (addr->port == 0) {
        *(strrchr(full, ':') - is_ipv6) = '\0';
    }
    (void)snprintf(text, CONF_VALUE_BYTES, "%s", full + (addr->port == 0 ? is_ipv6 : 0));
}

/* Splits the text at the last occurrence of `byte`. Returns false if there is none. */
static bool split_last(struct bytes text, char byte, struct bytes *front, struct bytes *back)
{
    for (size_t i = text.size; i > 0; i--) {
        if (text.data[i - 1] == (uint8_t)byte) {
            *front = bytes_of(text.data, i - 1);
            *back = bytes_skip(text, i);
            return true;
        }
    }
    return false;
}

/* True if `host` is a plausible DNS name. A name of only digits and dots is rejected: it is a
 * mistyped IPv4 address, which some resolvers would accept. */
static bool is_host_name(struct bytes host)
{
    bool has_letter = false;

    if (host.size == 0 || host.data[0] == '-' || host.data[0] == '.') {
        return false;
    }
    for (size_t i = 0; i < host.size; i++) {
        char c = (char)host.data[i];
        bool is_digit = c >= '0' && c <= '9';

        if (!is_digit && c != '.' && c != '-' && c != '_' &&
                !((c | 0x20) >= 'a' && (c | 0x20) <= 'z')) {
            return false;
        }
        has_letter = has_letter || (c != '.' && !is_digit);
    }
    return has_letter;
}

static bool parse_seed(struct bytes text, const struct conf_setting *s, void *out)
{
    struct conf_item *seed = out;
    struct addr addr = {.family = ADDR_NONE};
    struct bytes host;
    struct bytes digits;
    uint64_t port;

    (void)s;
    if (!split_last(text, ':', &host, &digits) || !bytes_to_u64(digits, &port) || port < 1 ||
            port > UINT16_MAX) {
        return false;
    }
    if (addr_parse(text, &addr) ? !addr_is_target(&addr) : !is_host_name(host)) {
        return false;
    }
    if (addr.family == ADDR_IPV6) {
        host = bytes_of(host.data + 1, host.size - 2); /* Strip the brackets. */
    }
    if (host.size >= sizeof(seed->host)) {
        return false;
    }
    (void)snprintf(seed->host, sizeof(seed->host), "%.*s", (int)host.size, (const char *)host.data);
    seed->port = (uint16_t)port;
    return true;
}

static void format_seed(const void *in, char *text)
{
    const struct conf_item *seed = in;
    bool is_ipv6 = strchr(seed->host, ':') != NULL;

    (void)snprintf(text, CONF_VALUE_BYTES, is_ipv6 ? "[%s]:%u" : "%s:%u", seed->host,
            (unsigned)seed->port);
}

static bool parse_peer(struct bytes text, const struct conf_setting *s, void *out)
{
    struct conf_item *peer = out;

    (void)s;
    return bytes_to_u64(bytes_cut(&text, '@'), &peer->id) && peer->id > 0 &&
           addr_parse(text, &peer->addr) && addr_is_target(&peer->addr);
}

static void format_peer(const void *in, char *text)
{
    const struct conf_item *peer = in;
    char addr[ADDR_TEXT_BYTES];

    (void)snprintf(text, CONF_VALUE_BYTES, "%llu@%s", (unsigned long long)peer->id,
            addr_format(&peer->addr, addr));
}

/* clang-format off */
static const struct type types[CONF_TYPES] = {
    [CONF_COUNT] = {"a whole number", parse_number, NULL, bytes_to_u64, format_count, {0}},
    [CONF_DURATION] = {"a duration", parse_number, NULL, conf_text_to_duration, conf_text_duration, {0}},
    [CONF_INTERVAL] = {"0, or a duration", parse_number, NULL, conf_text_to_duration, conf_text_duration, {0}},
    [CONF_SIZE] = {"a size", parse_number, NULL, conf_text_to_size, conf_text_size, {0}},
    [CONF_AUTO_SIZE] = {"auto, or a size", parse_auto_size, NULL, conf_text_to_size,
        format_auto_size, {0}},
    [CONF_RATIO] = {"a number", parse_ratio, format_ratio, NULL, format_count, {0}},
    [CONF_TEXT] = {"text", parse_text, format_text, NULL, NULL, {0}},
    [CONF_PATH] = {"a path", parse_text, format_text, NULL, NULL, {0}},
    [CONF_BIND] = {"an IP address and a port, as in 127.0.0.1:PORT, without an IPv6 scope id",
        parse_bind, format_bind, NULL, NULL, {0}},
    [CONF_LISTEN] = {"auto, an IP address and a port, such as " AUTO_LISTEN ", or empty",
        parse_listen, format_listen, NULL, NULL, {0}},
    [CONF_ADVERTISE] = {"auto, or an IP address that other nodes can reach, with or without a port",
        parse_advertise, format_advertise, NULL, NULL, {0}},
    [CONF_SEEDS] = {"host:port, with a host name or an IP address, and a port between 1 and 65535",
        parse_seed, format_seed, NULL, NULL, {0}},
    [CONF_PEERS] = {"id@address:port, with an IP address that has no IPv6 scope id",
        parse_peer, format_peer, NULL, NULL, {0}},
    [CONF_YESNO] = {"yes or no", parse_choice, NULL, NULL, NULL,
        {"no n false f off 0", "yes y true t on 1"}},
    [CONF_PROTOCOL] = {"v0, v1 or auto", parse_choice, NULL, NULL, NULL,
        {"v0 0", "v1 1", "auto"}},
    [CONF_LEVEL] = {"debug, info, warn or error", parse_choice, NULL, NULL, NULL,
        {"debug", "info", "warn warning", "error err"}},
    [CONF_FORMAT] = {"auto, text or json", parse_choice, NULL, NULL, NULL,
        {"auto", "text", "json"}},
};
/* clang-format on */

/* --- any type --- */

/* Writes the error for a rejected value. It points out a missing or ambiguous unit, or else
 * describes what the setting accepts. */
static int reject_value(const struct conf_setting *setting, struct bytes text, struct error *err)
{
    char number[CONF_TEXT_BYTES];
    char phrase[CONF_PHRASE_BYTES];
    uint64_t binary_bytes;
    uint64_t decimal_bytes;

    if (types[setting->type].to_number == conf_text_to_duration &&
            conf_text_add_unit(text, setting->min, setting->max, number)) {
        return conf_text_reject(text, err, "needs a unit, as in %s", number);
    }
    if (types[setting->type].to_number == conf_text_to_size &&
            conf_text_to_both_sizes(text, &binary_bytes, &decimal_bytes) &&
            binary_bytes <= setting->max && decimal_bytes >= setting->min) {
        return conf_text_reject(text, err, "can mean %s or %llu bytes; write one of these instead",
                conf_text_size(binary_bytes, number), (unsigned long long)decimal_bytes);
    }
    return conf_text_reject(text, err, "must be %s", conf_value_phrase(setting, phrase));
}

/* Appends one item, unless the text is empty. */
static int parse_item(struct conf_list *list, const struct conf_setting *setting, struct bytes text,
        unsigned line, struct error *err)
{
    struct conf_item item = {.line = line};

    if (text.size == 0) {
        return 0;
    }
    if (!types[setting->type].parse(text, setting, &item)) {
        return reject_value(setting, text, err);
    }
    if (list->count == setting->max) {
        return error_set(
                err, ERR_FULL, "is given more than %llu times", (unsigned long long)setting->max);
    }
    list->items[list->count++] = item;
    return 0;
}

/* Rejects text that could not be written on a line of the settings file. Also rejects paths that
 * need shell expansion, because the node and the commands may run as users with different home
 * directories. */
static int check_text(const struct conf_setting *setting, struct bytes text, struct error *err)
{
    size_t comment = conf_text_before_comment(text);

    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < 0x20 || text.data[i] == 0x7f) {
            return error_set(err, ERR_INVALID,
                    "the value contains the control character 0x%02x; remove "
                    "it",
                    text.data[i]);
        }
    }
    if (comment < text.size) {
        return conf_text_reject(text, err,
                "seems to end in a comment; put comments on their own line, "
                "because this value cannot contain %c after a space",
                text.data[comment]);
    }
    if (setting->type == CONF_PATH && text.size > 0 &&
            (text.data[0] == '~' || text.data[0] == '$')) {
        return conf_text_reject(text, err,
                "begins with %c, which Weft does not expand; write the full "
                "path",
                text.data[0]);
    }
    return 0;
}

int conf_value_parse(void *values, const struct conf_setting *setting, struct bytes text,
        unsigned line, struct error *err)
{
    void *out = (char *)values + setting->at;
    int rc;

    if (!bytes_is_utf8(text)) {
        return error_set(err, ERR_INVALID, "the value is not valid UTF-8");
    }
    if (!conf_is_text(setting)) {
        text = conf_text_uncomment(text);
    }
    rc = conf_text_unquote(&text, err);
    if (rc == 0) {
        rc = check_text(setting, text, err);
    }
    if (rc != 0) {
        return rc;
    }
    if (conf_is_list(setting)) {
        return parse_item(out, setting, text, line, err);
    }
    return types[setting->type].parse(text, setting, out) ? 0 : reject_value(setting, text, err);
}

void conf_value_clear(struct conf *conf, const struct conf_setting *setting)
{
    struct conf_list *list = (void *)((char *)conf + setting->at);

    assert(conf_is_list(setting));
    list->count = 0;
}

const struct conf_list *conf_value_list(const struct conf *conf, const struct conf_setting *setting)
{
    return conf_is_list(setting) ? (const void *)((const char *)conf + setting->at) : NULL;
}

static void format_choice(const void *in, const char *const *choices, char *text)
{
    int choice;

    memcpy(&choice, in, sizeof(choice));
    (void)snprintf(
            text, CONF_VALUE_BYTES, "%.*s", (int)strcspn(choices[choice], " "), choices[choice]);
}

const char *conf_value_format(const struct conf *conf, const struct conf_setting *setting, size_t i,
        char text[static CONF_VALUE_BYTES])
{
    const struct type *type = &types[setting->type];
    const struct conf_list *list = conf_value_list(conf, setting);
    const void *in =
            list != NULL ? (const void *)&list->items[i] : (const char *)conf + setting->at;

    text[0] = '\0';
    if (type->format != NULL) {
        type->format(in, text);
    } else if (type->choices[0] != NULL) {
        format_choice(in, type->choices, text);
    } else if (*(const uint64_t *)in != 0 || !conf_may_be_empty(setting)) {
        (void)type->from_number(*(const uint64_t *)in, text);
    }
    return text;
}

const char *conf_value_number(
        const struct conf_setting *setting, uint64_t number, char text[static CONF_TEXT_BYTES])
{
    return types[setting->type].from_number(number, text);
}

const char *conf_value_phrase(
        const struct conf_setting *setting, char text[static CONF_PHRASE_BYTES])
{
    const char *or_empty = conf_may_be_empty(setting) ? ", or empty" : "";
    const char *phrase = types[setting->type].phrase;
    char min[CONF_TEXT_BYTES];
    char max[CONF_TEXT_BYTES];

    if (conf_is_text(setting)) {
        (void)snprintf(text, CONF_PHRASE_BYTES, "%s of at most %llu bytes%s", phrase,
                (unsigned long long)setting->max, or_empty);
    } else if (types[setting->type].from_number == NULL) {
        (void)snprintf(text, CONF_PHRASE_BYTES, "%s", phrase);
    } else {
        (void)snprintf(text, CONF_PHRASE_BYTES, "%s between %s and %s%s", phrase,
                conf_value_number(setting, setting->min, min),
                conf_value_number(setting, setting->max, max), or_empty);
    }
    return text;
}
