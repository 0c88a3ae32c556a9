#include "base/http/access_posix.h"

#include <string.h>
#include <strings.h>

#include "base/addr_posix.h"
#include "base/macros.h"

/* Returns true for a header that proxies add to the requests that they forward. */
static bool is_proxy_header(const char *name)
{
    static const char *const names[] = {"Forwarded", "Via", "X-Real-IP"};
    static const char prefix[] = "X-Forwarded-";

    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (strcasecmp(name, names[i]) == 0) {
            return true;
        }
    }
    return strncasecmp(name, prefix, sizeof(prefix) - 1) == 0;
}

/* Ends the iteration at a header that a proxy has added. */
static enum MHD_Result check_header(
        void *found, enum MHD_ValueKind kind, const char *name, const char *value)
{
    (void)kind;
    (void)value;
    *(bool *)found = is_proxy_header(name);
    return *(bool *)found ? MHD_NO : MHD_YES;
}

bool access_is_safe_host(const char *host)
{
    struct addr addr;

    if (host == NULL) {
        return false;
    }
    return addr_parse(bytes_text(host), &addr) || addr_parse_host(bytes_text(host), &addr) ||
           strcasecmp(host, "localhost") == 0 ||
           strncasecmp(host, "localhost:", strlen("localhost:")) == 0;
}

bool access_is_direct(const struct http_connection *c)
{
    const struct microhttpd *mhd = &c->server->mhd;
    const struct sockaddr *from =
            mhd->get_connection_info(c->mhd, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    bool is_proxied = false;
    struct addr addr;

    (void)mhd->get_connection_values(c->mhd, MHD_HEADER_KIND, check_header, &is_proxied);
    return addr_posix_from_sockaddr(from, &addr) && addr_is_loopback(&addr) &&
           access_is_safe_host(http_header(c, "Host")) && !is_proxied;
}

struct bytes access_bearer_token(const struct http_connection *c)
{
    static const char scheme[] = "Bearer ";
    const char *given = http_header(c, "Authorization");

    if (given == NULL || strncasecmp(given, scheme, sizeof(scheme) - 1) != 0) {
        return bytes_text("");
    }
    return bytes_text(given + sizeof(scheme) - 1);
}

bool access_has_token(const struct http_connection *c, const char *token)
{
    struct bytes given = access_bearer_token(c);
    unsigned difference = 0;

    if (given.size == 0 || given.size != strlen(token)) {
        return false;
    }
    for (size_t i = 0; i < given.size; i++) {
        difference |= given.data[i] ^ (uint8_t)token[i];
    }
    return difference == 0;
}
