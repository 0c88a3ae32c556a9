#include "node/http/resource.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"

/* These arrays are generated from the files in node/http/console. */
static const uint8_t console_html[] = {
#include "console.html.inc"
};
static const uint8_t console_js[] = {
#include "console.js.inc"
};
static const struct bytes html = {console_html, sizeof(console_html)};
static const struct bytes js = {console_js, sizeof(console_js)};

/* clang-format off */
/* These macros turn a row of the table of requests into a resource. */
#define SOCKET_ONLY .path = NULL
#define METRICS(path, status) "GET", path, ADMIN_METRICS, .failure_status = (status)
#define READ(path, status) "GET", path, ADMIN_READ, .failure_status = (status)
#define WRITE(method, path, status) method, path, ADMIN_WRITE, .failure_status = (status)
#define RESOURCE(id, name, handler, http) {http, .kind = ADMIN_REQUEST, .command = (id)},

static const struct admin_resource resources[] = {
    {"GET", "/", ADMIN_PROBE, ADMIN_PAGE, 0, 0, "text/html; charset=utf-8", &html},
    {"GET", "/console.js", ADMIN_PROBE, ADMIN_PAGE, 0, 0, "text/javascript; charset=utf-8", &js},
    {"GET", "/livez", ADMIN_PROBE, ADMIN_LIVE, 0, 0, NULL, NULL},
    {"GET", "/readyz", ADMIN_PROBE, ADMIN_READY, 0, 0, NULL, NULL},
    REQUEST_TABLE(RESOURCE)
};
/* clang-format on */

static bool has_key(const struct admin_resource *resource)
{
    return resource->kind != ADMIN_PAGE && resource->path[strlen(resource->path) - 1] == '/';
}

static bool is_at(const struct admin_resource *resource, const char *path)
{
    size_t size;

    if (resource->path == NULL) {
        return false; /* HTTP does not offer this request. */
    }
    size = strlen(resource->path);
    return has_key(resource) ? strncmp(path, resource->path, size) == 0 && path[size] != '\0'
                             : strcmp(path, resource->path) == 0;
}

const struct admin_resource *admin_resource_find(const char *method, const char *path)
{
    if (strcmp(method, "HEAD") == 0) {
        method = "GET";
    }
    for (size_t i = 0; i < COUNT_OF(resources); i++) {
        if (is_at(&resources[i], path) && strcmp(method, resources[i].method) == 0) {
            return &resources[i];
        }
    }
    return NULL;
}

bool admin_resource_methods(const char *path, char methods[static ADMIN_METHODS_BYTES])
{
    size_t size = 0;

    methods[0] = '\0';
    for (size_t i = 0; i < COUNT_OF(resources); i++) {
        const char *method = resources[i].method;

        if (is_at(&resources[i], path)) {
            size += (size_t)snprintf(methods + size, ADMIN_METHODS_BYTES - size, "%s%s",
                    size == 0 ? "" : ", ", strcmp(method, "GET") == 0 ? "GET, HEAD" : method);
            assert(size < ADMIN_METHODS_BYTES);
        }
    }
    return size > 0;
}

struct bytes admin_resource_key(const struct admin_resource *resource, const char *path)
{
    return bytes_text(has_key(resource) ? path + strlen(resource->path) : "");
}
