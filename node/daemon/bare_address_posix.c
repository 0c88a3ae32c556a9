#include "node/daemon/bare_address_posix.h"

#include <string.h>

#include "conf/value.h"
#include "node/daemon/advertise_posix.h"

static void check(const struct conf *conf, const char *section, const struct addr *advertised,
        unsigned bound_port, struct conf_report *report)
{
    const struct conf_setting *setting = conf_find(section, "advertise");
    char text[CONF_VALUE_BYTES];
    const char *colon;
    struct addr host;
    uint64_t port;

    if (advertised->family != ADDR_IPV6 || advertised->port != 0) {
        return;
    }
    colon = strrchr(conf_value_format(conf, setting, 0, text), ':');
    if (!bytes_to_u64(bytes_text(colon + 1), &port) || port == 0 || port != bound_port ||
            !addr_parse_host(bytes_of(text, (size_t)(colon - text)), &host) ||
            advertise_is_local_address(advertised)) {
        return;
    }
    conf_report_setting(report, conf, setting, 0,
            "\"%s\" seems to end in a port, so it needs brackets; write [%.*s]:%u, or [%s]:%u if "
            "all of it is the address",
            text, (int)(colon - text), text, bound_port, text, bound_port);
}

void bare_address_check(const struct conf *conf, struct conf_report *report)
{
    check(conf, "gossip", &conf->gossip.advertise, conf->gossip.bind.port, report);
    check(conf, "shuffle", &conf->shuffle.advertise, conf->shuffle.bind.port, report);
}
