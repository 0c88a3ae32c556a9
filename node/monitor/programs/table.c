#include "node/monitor/programs/table.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/list.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/xmalloc.h"
#include "node/monitor/programs/rows_json.h"

void node_programs_init(struct node *n)
{
    n->programs = (struct node_programs){.sinks = {.count_max = NODE_REPORTS_MAX},
            .sources = {.count_max = NODE_SOURCES_MAX},
            .failures = {.count_max = NODE_REPORTS_MAX},
            .runs = {.count_max = NODE_REMOTE_RUNS_MAX},
            .incidents = {.count_max = NODE_INCIDENTS_MAX, .is_newest_first = true}};
}

void node_programs_close(struct node *n)
{
    struct node_programs *all = &n->programs;
    struct node_program_list *lists[] = {
            &all->sinks, &all->sources, &all->failures, &all->runs, &all->incidents};

    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        while (lists[i]->first != NULL) {
            node_programs_drop(lists[i], lists[i]->first);
        }
        free(lists[i]->stages);
    }
}

static int compare_to_stage(const void *stage, const void *item)
{
    const struct node_program *const *first = item;

    return bytes_compare(*(const struct bytes *)stage, bytes_text((*first)->stage));
}

static size_t position_of(const struct node_program_list *list, struct bytes stage)
{
    return sort_position(
            &stage, list->stages, list->stages_count, sizeof(*list->stages), compare_to_stage);
}

struct node_program *node_programs_of(const struct node_program_list *list, struct bytes stage)
{
    size_t at = position_of(list, stage);

    if (at == list->stages_count || !bytes_equal_text(stage, list->stages[at]->stage)) {
        return NULL;
    }
    return list->stages[at];
}

/* A new row follows all others, except older rows in a list that begins with the newest. */
static bool precedes(const struct node_program_list *list, const struct node_program *row,
        const struct node_program *other)
{
    return list->is_newest_first && row->changed_ms > other->changed_ms;
}

static void link_to_list(struct node_program_list *list, struct node_program *row)
{
    row->next = NULL;
    row->previous = list->last;
    while (row->previous != NULL && precedes(list, row, row->previous)) {
        row->next = row->previous;
        row->previous = row->previous->previous;
    }
    *(row->previous != NULL ? &row->previous->next : &list->first) = row;
    *(row->next != NULL ? &row->next->previous : &list->last) = row;
    list->count++;
}

static void link_to_stage(struct node_program_list *list, struct node_program *row)
{
    size_t at = position_of(list, bytes_text(row->stage));
    struct node_program **link;

    if (node_programs_of(list, bytes_text(row->stage)) == NULL) {
        *ARRAY_PUSH_AT(list->stages, list->stages_count, at) = NULL;
    }
    link = &list->stages[at];
    while (*link != NULL && !precedes(list, row, *link)) {
        link = &(*link)->next_of_stage;
    }
    row->next_of_stage = *link;
    *link = row;
}

struct node_program *node_programs_add(
        struct node_program_list *list, struct bytes stage, const struct node_program *row)
{
    struct node_program *copy;

    if (list->count == list->count_max) {
        return NULL;
    }
    copy = xmemdup(row, sizeof(*row));
    (void)rows_copy_name(stage, copy->stage, sizeof(copy->stage));
    link_to_list(list, copy);
    link_to_stage(list, copy);
    return copy;
}

void node_programs_drop(struct node_program_list *list, struct node_program *row)
{
    size_t at = position_of(list, bytes_text(row->stage));

    LIST_UNLINK(node_program, &list->stages[at], row, next_of_stage);
    if (list->stages[at] == NULL) {
        array_remove(list->stages, &list->stages_count, at, 1, sizeof(*list->stages));
    }
    *(row->previous != NULL ? &row->previous->next : &list->first) = row->next;
    *(row->next != NULL ? &row->next->previous : &list->last) = row->previous;
    list->count--;
    rows_free_texts(request_report_fields, &row->report);
    free(row);
}

void node_programs_expire(
        struct node *n, struct node_program_list *list, node_program_rule *is_current)
{
    for (struct node_program *p = list->last, *previous; p != NULL; p = previous) {
        previous = p->previous;
        if (!is_current(n, p)) {
            node_programs_drop(list, p);
        }
    }
}

void node_program_set_report(struct node_program *row, struct request_report report)
{
    rows_copy_texts(request_report_fields, &report, NODE_REPORT_ERROR_BYTES - 1);
    rows_free_texts(request_report_fields, &row->report);
    row->report = report;
}

void node_program_set_error(struct node_program *row, const char *error)
{
    struct request_report report = row->report;

    report.error = bytes_text(error);
    node_program_set_report(row, report);
}
