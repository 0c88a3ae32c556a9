/* Replaces http_uv.c in an embedded node that is built without libmicrohttpd or zlib. */
#include "node/http/http_uv.h"

#ifdef WEFT_WITHOUT_HTTP

int admin_http_load(struct error *err)
{
    return error_set(err, ERR_IO,
            "this program was built without the HTTP server; install libmicrohttpd-dev and "
            "zlib1g-dev and build it from scratch");
}

int admin_http_init(
        struct admin_http *self, uv_loop_t *loop, const struct addr *at, struct error *err)
{
    (void)self;
    (void)loop;
    (void)at;
    return admin_http_load(err);
}

void admin_http_perform(struct admin_http *self, const struct local_action *action)
{
    (void)self;
    (void)action;
}

void admin_http_flush(struct admin_http *self)
{
    (void)self;
}

void admin_http_close(struct admin_http *self)
{
    (void)self;
}

void admin_http_abandon(const struct admin_http *self)
{
    (void)self;
}

#endif
