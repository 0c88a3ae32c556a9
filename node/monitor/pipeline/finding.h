/* Findings: what is wrong with a stage, in words.
 *
 * diagnose.h produces one list of findings for each stage, and every report renders that list. A
 * finding has two wordings. Its *cause* is part of the stage's own sentence, with nodes and
 * durations. Its *summary* has neither, so that a fault of many programs or stages can be shown
 * once. A finding may lack either wording. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

/* The end of the remedy for a crash. The format's argument is the name of the stage or group. */
#define PIPELINE_FORGET_REMEDY "To clear this fault, run: weft forget stage %s"

/* The arguments of the conversion "%.*s". */
#define FINDING_TEXT(bytes) (int)(bytes).size, ((bytes).size > 0 ? (const char *)(bytes).data : "")

struct finding {
    uint64_t node; /* The node at fault, or 0. */
    char cause[PIPELINE_CAUSE_BYTES];
    char summary[PIPELINE_CAUSE_BYTES];
    char remedy[PIPELINE_CAUSE_BYTES]; /* This is empty if the summary contains its own advice. */
};

/* The findings of one stage, which are passed to `render` one by one as they are made. */
struct findings {
    const struct node *n;
    const struct pipeline_view *view;
    const struct pipeline_stage *stage;
    void (*render)(void *context, const struct finding *finding);
    void *context;
    struct finding next; /* The finding that is being worded. */
};

/* These append to the cause, the summary and the remedy of the next finding. */
void finding_say(struct findings *f, const char *format, ...) __attribute__((format(printf, 2, 3)));
void finding_summarize(struct findings *f, const char *format, ...)
        __attribute__((format(printf, 2, 3)));
void finding_advise(struct findings *f, const char *format, ...)
        __attribute__((format(printf, 2, 3)));

/* Appends `before` and the text to the cause, unless the text is empty. */
void finding_say_text(struct findings *f, const char *before, struct bytes text);

/* Appends `before` and, for example, "node 3 (weft-2)" to the cause. */
void finding_say_node(struct findings *f, const char *before, uint64_t id);

/* Renders the next finding, which blames `node`, and begins another. */
void finding_end(struct findings *f, uint64_t node);

/* Like finding_end, for a finding whose cause also serves as its summary. */
void finding_end_plain(struct findings *f, uint64_t node);

/* Returns, for example, "is dead". */
const char *finding_presence_text(enum pipeline_presence presence);
