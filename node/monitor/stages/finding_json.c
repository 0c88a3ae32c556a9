#include "node/monitor/stages/finding_json.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"

enum {
    /* Only this many faults are compared with a new one, which bounds the time for an answer. */
    FAULTS_MAX = 32,
    NODES_MAX = 10, /* A fault lists at most this many nodes. */
};

/* --- the list of faults --- */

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
    char text[NODE_PEER_BYTES];

    (void)rows_copy_name(node_value_of(n, id, NODE_NAME_KEY), text, sizeof(text));
    if (text[0] == '\0') {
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

/* Returns the listed fault that equals the next finding, or NULL. */
static struct json_object *find_fault(const struct findings *f)
{
    struct bytes summary = bytes_text(f->next.summary);
    /* In a summary about a peer, another number may be another node or exit code. */
    bool is_exact = f->stage->verdict.named != NULL;

    for (size_t i = 0; i < json_count(f->faults) && i < FAULTS_MAX; i++) {
        struct json_object *fault = json_item(f->faults, i);
        struct bytes cause = json_text(fault, "cause");

        if ((is_exact ? bytes_equal(cause, summary) : differ_only_in_numbers(cause, summary)) &&
                bytes_equal_text(json_text(fault, "remedy"), f->next.remedy)) {
            return fault;
        }
    }
    return NULL;
}

static struct json_object *add_fault(
        struct json_object *faults, const char *cause, const char *remedy)
{
    struct json_object *fault = json_append_object(faults);

    json_add_text(fault, "cause", cause);
    json_add_text_or_null(fault, "remedy", remedy);
    (void)json_add_array(fault, "nodes");
    (void)json_add_array(fault, "stages");
    return fault;
}

static void list_fault(const struct findings *f, uint64_t node)
{
    struct json_object *fault = find_fault(f);
    bool is_first_of_stage = f->result->summary[0] == '\0';

    if (fault == NULL) {
        if (!is_first_of_stage && json_count(f->faults) >= FAULTS_MAX) {
            return;
        }
        fault = add_fault(f->faults, f->next.summary, f->next.remedy);
    }
    add_once(json_field(fault, "stages"), f->stage->name);
    /* A cause that serves as its own summary names its node already. */
    if (node != 0 && strcmp(f->next.cause, f->next.summary) != 0) {
        add_node(json_field(fault, "nodes"), f->n, node);
    }
}

/* The remedy names the group, so no other fault can equal this one. */
void finding_list_group(struct json_object *faults, const char *name, const char *cause)
{
    struct error remedy;

    (void)error_set(&remedy, 0,
            "Check the logs of its members, and the memory limits of their containers. To stop a "
            "group on purpose, let all members call finish after the same "
            "round. " MONITOR_FORGET_REMEDY,
            name);
    add_once(json_field(add_fault(faults, cause, remedy.text), "stages"), name);
}

/* --- wording a finding --- */

void finding_say_text(struct findings *f, const char *before, struct bytes text)
{
    if (text.size > 0) {
        finding_say(f, "%s%.*s", before, FINDING_TEXT(text));
    }
}

void finding_say_node(struct findings *f, const char *before, uint64_t id)
{
    char text[NODE_PEER_BYTES];

    finding_say(f, "%s%s", before, node_peer_text(f->n, id, text));
}

void finding_end(struct findings *f, uint64_t node)
{
    struct monitor_diagnosis *d = f->result;

    if (f->next.cause[0] != '\0' && strstr(d->cause, f->next.cause) == NULL) {
        format_append(
                d->cause, sizeof(d->cause), "%s%s", d->cause[0] != '\0' ? "; " : "", f->next.cause);
        if (d->node == 0) {
            d->node = node;
        }
    }
    if (f->next.summary[0] != '\0' && f->faults != NULL) {
        list_fault(f, node);
    }
    if (d->summary[0] == '\0') {
        (void)strcpy(d->summary, f->next.summary);
    }
    f->next.cause[0] = '\0';
    f->next.summary[0] = '\0';
    f->next.remedy[0] = '\0';
}

void finding_end_plain(struct findings *f, uint64_t node)
{
    memcpy(f->next.summary, f->next.cause, strlen(f->next.cause) + 1);
    finding_end(f, node);
}

struct json_object *monitor_append_node(struct json_object *rows, const struct node *n, uint64_t id)
{
    struct json_object *row = json_append_object(rows);

    json_add_digits_or_null(row, "node", id);
    json_add_bytes_or_null(row, "name", monitor_cut_text(node_value_of(n, id, NODE_NAME_KEY)));
    return row;
}

const char *finding_presence_text(enum monitor_presence presence)
{
    if (presence == MONITOR_DEAD) {
        return "is dead";
    }
    return presence == MONITOR_LEFT ? "has left the cluster" : "is not answering";
}
