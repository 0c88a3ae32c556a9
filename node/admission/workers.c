#include "node/admission/workers.h"

#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "node/core/cluster/member_view.h"

enum {
    FAILING_MS = 1000, /* A worker that still runs this long after an error is retrying. */
    BACKLOG_VALID_MS = 15000, /* A running worker repeats its report several times in this time. */
    PUBLISH_MS = 4000, /* The pause between two increases of a pipe's gossiped epoch. */
};

/* --- reading --- */

bool node_may_be_same_tables(uint64_t a, uint64_t b)
{
    return a == b || a == 0 || b == 0;
}

enum node_workers node_workers_state(const struct node *n, const char *stage, uint64_t tables)
{
    enum node_workers state = NODE_WORKERS_NONE;

    for (size_t i = 0; i < n->workers.count; i++) {
        const struct node_worker *worker = &n->workers.items[i];

        if (worker->is_pipe || strcmp(worker->stage, stage) != 0 ||
                !node_may_be_same_tables(worker->tables, tables)) {
            continue;
        }
        if (n->now_ms < worker->knows_backlog_until_ms) {
            return NODE_WORKERS_REPORTING;
        }
        state = NODE_WORKERS_RUNNING;
    }
    return state;
}

const struct node_worker *node_workers_find_slowest_pipe(
        const struct node *n, struct bytes stage, struct bytes ignored_directory)
{
    uint64_t ignored_hash = hash_xxh3(ignored_directory);
    const struct node_worker *slowest = NULL;

    for (size_t i = 0; i < n->workers.count; i++) {
        const struct node_worker *worker = &n->workers.items[i];

        if (!worker->is_pipe || !bytes_equal_text(stage, worker->stage) ||
                worker->directory_hash == ignored_hash) {
            continue;
        }
        if (slowest == NULL || worker->passed_epoch < slowest->passed_epoch) {
            slowest = worker;
        }
    }
    return slowest;
}

/* --- writing --- */

/* Gossips the epoch up to which all local pipes of the stage have passed on their input. A value
 * that is too high would let a new pipe overtake them, so only an increase may be postponed. */
static void publish_passed_epoch(struct node *n, struct bytes stage, bool may_increase)
{
    const struct node_worker *slowest = node_workers_find_slowest_pipe(n, stage, bytes_of(NULL, 0));
    char key[NODE_STAGE_KEY_BYTES];
    uint64_t published;

    (void)node_stage_key(NODE_PIPES_PREFIX, stage, key);
    if (slowest == NULL) {
        node_unpublish(n, key);
    } else if (!bytes_to_u64(node_member_value(n->gossip.self, key), &published) ||
               slowest->passed_epoch < published ||
               (may_increase && slowest->passed_epoch > published)) {
        node_publish_number(n, key, slowest->passed_epoch);
    }
}

static struct node_worker *find(const struct node *n, uint32_t client)
{
    return array_find_id(n->workers.items, n->workers.count, sizeof(*n->workers.items), client);
}

void node_workers_remove(struct node *n, uint32_t client)
{
    const struct node_worker *worker = find(n, client);
    struct node_worker removed;

    if (worker == NULL) {
        return;
    }
    removed = *worker;
    array_remove(n->workers.items, &n->workers.count, (size_t)(worker - n->workers.items), 1,
            sizeof(*worker));
    if (removed.is_pipe) {
        publish_passed_epoch(n, bytes_text(removed.stage), true);
    }
}

/* Finds or adds the client's entry. An entry about another stage or kind of program is replaced. */
static struct node_worker *worker_of(
        struct node *n, uint32_t client, struct bytes stage, bool is_pipe)
{
    struct node_worker *worker = find(n, client);

    if (worker != NULL && worker->is_pipe == is_pipe && bytes_equal_text(stage, worker->stage)) {
        return worker;
    }
    node_workers_remove(n, client);
    worker = ARRAY_PUSH(n->workers.items, n->workers.count);
    *worker = (struct node_worker){.client = client, .is_pipe = is_pipe};
    memcpy(worker->stage, stage.data, stage.size);
    return worker;
}

static void update_pipe(struct node *n, struct node_worker *worker, const struct request_report *r)
{
    bool is_due = n->now_ms >= worker->publish_ms;

    worker->passed_epoch = r->progress.passed_epoch;
    worker->directory_hash = hash_xxh3(r->directory);
    (void)format_shortened(r->directory, worker->directory, sizeof(worker->directory));
    if (is_due) {
        worker->publish_ms = n->now_ms + PUBLISH_MS;
    }
    publish_passed_epoch(n, bytes_text(worker->stage), is_due);
}

static void update_database_worker(
        const struct node *n, struct node_worker *worker, const struct request_report *r)
{
    worker->tables = row_known_or_zero(r->destination);
    worker->knows_backlog_until_ms = 0;
    if (r->progress.batches != ROW_UNKNOWN) {
        worker->knows_backlog_until_ms = n->now_ms + BACKLOG_VALID_MS;
    }
    worker->steady_ms = n->now_ms;
    if (r->error.size > 0 && r->progress.error_ms < FAILING_MS) {
        worker->steady_ms += FAILING_MS - r->progress.error_ms;
    }
}

void node_workers_read_report(struct node *n, uint32_t client, const struct request *r)
{
    const struct request_report *report = &r->report;

    if (!report->is_final && report->progress.passed_epoch != ROW_UNKNOWN) {
        update_pipe(n, worker_of(n, client, r->key, true), report);
    } else if (!report->is_final && request_report_kind_is_database(report->kind)) {
        update_database_worker(n, worker_of(n, client, r->key, false), report);
    } else {
        node_workers_remove(n, client);
    }
}
