#include "tests/sim/peers/counter_watch.h"

#include "base/macros.h"
#include "node/monitor/metrics/metrics.h"

static void compare_sample(struct world *w, uint64_t node, const char *sample, const char *after)
{
    const char *value = strrchr(sample, ' ') + 1;
    char series[1024];
    const char *found;

    if (strcmp(value, "0") == 0) {
        return;
    }
    (void)snprintf(series, sizeof(series), "\n%.*s", (int)(value - sample), sample);
    found = strstr(after, series);
    if (found != NULL && strtod(found + strlen(series), NULL) < strtod(value, NULL)) {
        world_fail(w, node, "has a counter that has fallen from %s", sample);
    }
}

static void compare(struct world *w, uint64_t node, char *before, const char *after)
{
    bool may_fall = true;
    char *rest;

    for (char *line = strtok_r(before, "\n", &rest); line != NULL;
            line = strtok_r(NULL, "\n", &rest)) {
        if (strncmp(line, "# TYPE ", 7) == 0) {
            may_fall = strstr(line, " gauge") != NULL;
        } else if (line[0] != '#' && !may_fall) {
            compare_sample(w, node, line, after);
        }
    }
}

void counter_watch_check(struct counter_watch *watch, struct world *w)
{
    if (w->now_us < watch->due_us) {
        return;
    }
    watch->due_us = w->now_us + 500000;
    for (uint64_t node = 1; node <= MIN(w->options.nodes, HANDLES_NODES_MAX); node++) {
        const struct node *n = &world_node_at(w, node)->core;
        char *metrics;

        if (world_is_down(w, node)) {
            continue;
        }
        metrics = node_metrics(n);
        if (watch->metrics[node] != NULL && watch->generations[node] == n->options.generation) {
            compare(w, node, watch->metrics[node], metrics);
        }
        free(watch->metrics[node]);
        watch->metrics[node] = metrics;
        watch->generations[node] = n->options.generation;
    }
}

void counter_watch_close(struct counter_watch *watch)
{
    for (size_t i = 0; i < COUNT_OF(watch->metrics); i++) {
        free(watch->metrics[i]);
    }
}
