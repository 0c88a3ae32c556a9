/* Access control for HTTP requests, which the node and `weft send --listen` share. */
#pragma once

#include "base/http/http_posix.h"

/* Returns true if the Host header is a numeric address or localhost. `host` may be NULL. */
bool access_is_safe_host(const char *host);

/* Returns true if the request comes from a loopback address, has not passed through a proxy, and
 * has no Host header that could result from DNS rebinding. It may come from any user. */
bool access_is_direct(const struct http_connection *c);

/* Returns the bearer token of the request, which is empty if there is none. */
struct bytes access_bearer_token(const struct http_connection *c);

/* Returns true if the request contains this bearer token. An empty token matches nothing. The
 * comparison takes the same time wherever the tokens differ. */
bool access_has_token(const struct http_connection *c, const char *token);
