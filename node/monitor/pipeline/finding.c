#include "node/monitor/pipeline/finding.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "node/core/cluster/member_view.h"

static void append(char text[static PIPELINE_CAUSE_BYTES], const char *format, va_list arguments)
        __attribute__((format(printf, 2, 0)));

static void append(char text[static PIPELINE_CAUSE_BYTES], const char *format, va_list arguments)
{
    size_t size = strlen(text);

    (void)vsnprintf(text + size, PIPELINE_CAUSE_BYTES - size, format, arguments);
}

void finding_say(struct findings *f, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    append(f->next.cause, format, arguments);
    va_end(arguments);
}

void finding_summarize(struct findings *f, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    append(f->next.summary, format, arguments);
    va_end(arguments);
}

void finding_advise(struct findings *f, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    append(f->next.remedy, format, arguments);
    va_end(arguments);
}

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
    f->next.node = node;
    f->render(f->context, &f->next);
    f->next.cause[0] = '\0';
    f->next.summary[0] = '\0';
    f->next.remedy[0] = '\0';
}

void finding_end_plain(struct findings *f, uint64_t node)
{
    memcpy(f->next.summary, f->next.cause, strlen(f->next.cause) + 1);
    finding_end(f, node);
}

const char *finding_presence_text(enum pipeline_presence presence)
{
    if (presence == PIPELINE_DEAD) {
        return "is dead";
    }
    return presence == PIPELINE_LEFT ? "has left the cluster" : "is not answering";
}
