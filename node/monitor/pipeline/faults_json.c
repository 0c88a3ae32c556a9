#include "node/monitor/pipeline/faults_json.h"

#include <ctype.h>
#include <inttypes.h>
#include <json-c/json.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"

enum {
    /* Only this many faults are compared with a new one, which bounds the time for an answer. */
    FAULTS_MAX = 32,
    NODES_MAX = 10, /* The number of nodes that one fault names. */
};

struct listing {
    struct json_object *faults;
    const struct node *n;
    const char *stage;
    bool is_about_peer; /* Another number in a summary may then be another node or exit code. */
    bool has_fault; /* A fault of this stage is listed already. */
};

static void add_once(struct json_object *array, const char *text)
{
    for (size_t i = 0; i < json_count(array); i++) {
        if (bytes_equal_text(json_string(json_item(array, i)), text)) {
            return;
        }
    }
    (void)json_object_array_add(array, json_object_new_string(text));
}

/* Nodes on one machine may share its name, and are then listed as one. */
static void add_node(struct json_object *nodes, const struct node *n, uint64_t id)
{
    struct bytes name = node_value_of(n, id, NODE_NAME_KEY);
    char text[NODE_PEER_BYTES];

    if (name.size > 0 && name.size < sizeof(text) && bytes_is_utf8(name)) {
        (void)snprintf(text, sizeof(text), "%.*s", FINDING_TEXT(name));
    } else {
        (void)snprintf(text, sizeof(text), "%" PRIu64, id);
    }
    add_once(nodes, text);
    if (json_count(nodes) > NODES_MAX) {
        (void)json_object_array_del_idx(nodes, NODES_MAX, json_count(nodes) - NODES_MAX);
        add_once(nodes, "...");
    }
}

/* Returns the size of a number such as 1,204 or 0x7f3a that begins a word at `at`, or 0. */
static size_t number_size(struct bytes text, size_t at)
{
    size_t end = at;

    if (!isdigit(text.data[at]) || (at > 0 && strchr(" ([=:'\"", text.data[at - 1]) == NULL)) {
        return 0;
    }
    while (end < text.size && (isxdigit(text.data[end]) || strchr("x.,", text.data[end]) != NULL)) {
        end++;
    }
    return end - at;
}

static bool differ_only_in_numbers(struct bytes a, struct bytes b)
{
    size_t i = 0;
    size_t k = 0;

    while (i < a.size && k < b.size) {
        size_t left = number_size(a, i);
        size_t right = number_size(b, k);

        if ((left == 0 || right == 0) && a.data[i] != b.data[k]) {
            return false;
        }
        i += MAX(left, 1);
        k += MAX(right, 1);
    }
    return i == a.size && k == b.size;
}

static bool is_same_cause(const struct listing *l, struct bytes a, struct bytes b)
{
    return l->is_about_peer ? bytes_equal(a, b) : differ_only_in_numbers(a, b);
}

/* Returns NULL if the fault is new and the list has no room for it. */
static struct json_object *find_or_add(
        const struct listing *l, const char *cause, const char *remedy)
{
    struct json_object *fault;

    for (size_t i = 0; i < json_count(l->faults) && i < FAULTS_MAX; i++) {
        fault = json_item(l->faults, i);
        if (is_same_cause(l, json_text(fault, "cause"), bytes_text(cause)) &&
                bytes_equal_text(json_text(fault, "remedy"), remedy)) {
            return fault;
        }
    }
    if (l->has_fault && json_count(l->faults) >= FAULTS_MAX) {
        return NULL;
    }
    fault = json_append_object(l->faults);
    json_add_text(fault, "cause", cause);
    json_add_text_or_null(fault, "remedy", remedy);
    (void)json_add_array(fault, "nodes");
    (void)json_add_array(fault, "stages");
    return fault;
}

static void add(struct listing *l, uint64_t node, const char *summary, const char *remedy)
{
    struct json_object *fault = summary[0] == '\0' ? NULL : find_or_add(l, summary, remedy);

    if (fault == NULL) {
        return;
    }
    l->has_fault = true;
    add_once(json_field(fault, "stages"), l->stage);
    if (node != 0) {
        add_node(json_field(fault, "nodes"), l->n, node);
    }
}

/* A cause that serves as its own summary names its node already. */
static void add_finding(void *listing, const struct finding *finding)
{
    bool is_plain = strcmp(finding->cause, finding->summary) == 0;

    add(listing, is_plain ? 0 : finding->node, finding->summary, finding->remedy);
}

void pipeline_faults_add(struct json_object *faults, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage)
{
    struct listing l = {.faults = faults,
            .n = n,
            .stage = stage->name,
            .is_about_peer = stage->verdict.named != NULL};
    struct findings f = {
            .n = n, .view = view, .stage = stage, .render = add_finding, .context = &l};

    (void)pipeline_list_findings(&f);
}

void pipeline_faults_add_group(struct json_object *faults, const char *name, const char *cause)
{
    struct error remedy;

    (void)error_set(&remedy, 0,
            "Check the logs of its members, and the memory limits of their containers. To stop a "
            "group on purpose, let all members call finish after the same "
            "round. " PIPELINE_FORGET_REMEDY,
            name);
    add(&(struct listing){.faults = faults, .stage = name, .is_about_peer = true}, 0, cause,
            remedy.text);
}
