/* Link this file into a program to give it embedded nodes, from before main() until its exit.
 *
 * $EMBED_1, $EMBED_2 and so on each hold the settings of one node, separated by spaces. Numbers may
 * be missing. The program reaches the nodes by the paths that these settings name. */
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "embedded/weft_embedded.h"

enum {
    NODES_MAX = 8,
    SETTINGS_MAX = 32,
};

static struct weft_embedded *nodes[NODES_MAX];

static struct weft_embedded *start(const char *text)
{
    const char *settings[SETTINGS_MAX + 1] = {NULL};
    char *copy = strdup(text);
    char *rest = copy;
    struct weft_embedded *node;

    for (size_t i = 0; i < SETTINGS_MAX && rest != NULL; i++) {
        settings[i] = strsep(&rest, " ");
    }
    node = weft_embedded_start(NULL, settings);
    free(copy);
    if (weft_embedded_error(node) != NULL) {
        errx(1, "%s", weft_embedded_error(node));
    }
    return node;
}

static void stop_nodes(void)
{
    for (size_t i = 0; i < NODES_MAX; i++) {
        weft_embedded_stop(nodes[i]);
    }
}

__attribute__((constructor)) static void start_nodes(void)
{
    for (int i = 0; i < NODES_MAX; i++) {
        char name[32];
        const char *text;

        (void)snprintf(name, sizeof(name), "EMBED_%d", i + 1);
        text = getenv(name);
        nodes[i] = text == NULL ? NULL : start(text);
    }
    if (getenv("EXIT_WITHOUT_STOP") == NULL) {
        (void)atexit(stop_nodes);
    }
}
