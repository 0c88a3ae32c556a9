#include "node/daemon/search_domains_posix.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BLANKS " \t\r\n"

enum {
    LINE_BYTES = 2048,
};

struct resolver_settings {
    char domains[LINE_BYTES]; /* The search domains, separated by blanks. */
    size_t ndots;
};

/* The last `search` or `domain` line takes precedence. */
static void read_settings(struct resolver_settings *settings)
{
    FILE *file = fopen("/etc/resolv.conf", "re");
    char line[LINE_BYTES];

    *settings = (struct resolver_settings){.ndots = 1};
    if (file == NULL) {
        return;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        char *values = line + strcspn(line, BLANKS);
        const char *ndots;

        if (*values != '\0') {
            *values++ = '\0';
        }
        ndots = strstr(values, "ndots:");
        if (strcmp(line, "search") == 0 || strcmp(line, "domain") == 0) {
            (void)snprintf(settings->domains, sizeof(settings->domains), "%s", values);
        } else if (strcmp(line, "options") == 0 && ndots != NULL) {
            settings->ndots = strtoul(ndots + strlen("ndots:"), NULL, 10);
        }
    }
    (void)fclose(file);
}

static size_t count_dots(const char *host)
{
    size_t dots = 0;

    for (; *host != '\0'; host++) {
        dots += *host == '.';
    }
    return dots;
}

/* Writes "HOST.DOMAIN.", or "HOST." if the domain is empty. Returns false if the result is too
 * long for a DNS name. */
static bool join(const char *host, const char *domain, char name[static SEARCH_DOMAINS_NAME_BYTES])
{
    int size = snprintf(name, SEARCH_DOMAINS_NAME_BYTES, "%s.%s.", host, domain);

    if (size < 0 || size >= SEARCH_DOMAINS_NAME_BYTES) {
        return false;
    }
    while (size > 1 && name[size - 2] == '.') {
        name[--size] = '\0';
    }
    return true;
}

bool search_domains_candidate(
        const char *host, size_t index, char name[static SEARCH_DOMAINS_NAME_BYTES])
{
    struct resolver_settings settings;
    const char *last_dot = strrchr(host, '.');
    size_t position = 0;
    bool is_bare_first;
    char *rest = NULL;

    if (last_dot != NULL && last_dot[1] == '\0') {
        return index == 0 && join(host, "", name);
    }
    read_settings(&settings);
    is_bare_first = count_dots(host) >= settings.ndots;
    if (is_bare_first && position++ == index) {
        return join(host, "", name);
    }
    for (const char *domain = strtok_r(settings.domains, BLANKS, &rest); domain != NULL;
            domain = strtok_r(NULL, BLANKS, &rest)) {
        if (join(host, domain, name) && position++ == index) {
            return true;
        }
    }
    return !is_bare_first && position == index && join(host, "", name);
}
