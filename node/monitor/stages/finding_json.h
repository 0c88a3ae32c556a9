/* Findings: what is wrong with a stage, in words.
 *
 * A finding has two wordings, and may lack either. Its *cause* is part of the stage's own sentence,
 * with nodes and durations. Its *summary* has neither, so that a fault of many programs or stages
 * can be shown once.
 *
 * The console and `weft stages` show the list of distinct faults. Each entry is the summary and the
 * remedy of a finding, with the names of the nodes and stages that it affects. A stage's first
 * fault is always listed, and further ones while the list is short. */
#pragma once

#include "base/text/format.h"
#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"

/* The end of the remedy for a crash. The format's argument is the name of the stage or group. */
#define MONITOR_FORGET_REMEDY "To clear this fault, run: weft forget stage %s"

/* The arguments of the conversion "%.*s". */
#define FINDING_TEXT(bytes) (int)(bytes).size, ((bytes).size > 0 ? (const char *)(bytes).data : "")

enum monitor_state {
    MONITOR_IDLE,
    MONITOR_OK,
    MONITOR_BEHIND,
    MONITOR_FAILING,
    MONITOR_STALLED,
};

struct monitor_diagnosis {
    enum monitor_state state;
    uint64_t node; /* The first node that a cause blames, or 0. */
    char cause[MONITOR_CAUSE_BYTES]; /* The causes of all findings, or an empty text. */
    char summary[MONITOR_CAUSE_BYTES]; /* The first summary, or an empty text. */
};

struct findings {
    const struct node *n;
    const struct monitor_view *view;
    const struct monitor_stage *stage;
    struct monitor_diagnosis *result;
    struct json_object *faults; /* The list of faults, or NULL if it is not needed. */
    /* The finding that is being worded. Its remedy is empty if the summary contains advice. */
    struct {
        char cause[MONITOR_CAUSE_BYTES];
        char summary[MONITOR_CAUSE_BYTES];
        char remedy[MONITOR_CAUSE_BYTES];
    } next;
};

/* These append to the cause, the summary and the remedy of the next finding. */
#define finding_say(f, ...) format_append((f)->next.cause, MONITOR_CAUSE_BYTES, __VA_ARGS__)
#define finding_summarize(f, ...) format_append((f)->next.summary, MONITOR_CAUSE_BYTES, __VA_ARGS__)
#define finding_advise(f, ...) format_append((f)->next.remedy, MONITOR_CAUSE_BYTES, __VA_ARGS__)

/* Appends `before` and the text to the cause, unless the text is empty. */
void finding_say_text(struct findings *f, const char *before, struct bytes text);

/* Appends `before` and, for example, "node 3 (weft-2)" to the cause. */
void finding_say_node(struct findings *f, const char *before, uint64_t id);

/* Adds the next finding, which blames `node`, to the diagnosis and to the list of faults. */
void finding_end(struct findings *f, uint64_t node);

/* Like finding_end, for a finding whose cause also serves as its summary. */
void finding_end_plain(struct findings *f, uint64_t node);

/* Adds the fault of a failing group to the list. */
void finding_list_group(struct json_object *faults, const char *name, const char *cause);

/* Appends a row that begins with the id and the name of a node, and returns it. */
struct json_object *monitor_append_node(
        struct json_object *rows, const struct node *n, uint64_t id);

/* Returns, for example, "is dead". */
const char *finding_presence_text(enum monitor_presence presence);
