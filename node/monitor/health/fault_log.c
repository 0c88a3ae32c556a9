#include "node/monitor/health/fault_log.h"

#include <inttypes.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "node/core/cluster/named_text.h"
#include "node/monitor/health/health.h"
#include "shuffle/data_path/stage.h"

enum {
    LOSS_LOG_MS = 10000,
    /* Shorter faults are normal while the nodes of a cluster start, and are not logged. */
    QUIET_MS = 5000,
    VOTERS_BYTES = CONTROL_VOTERS_MAX * (sizeof(", 18446744073709551615") + NODE_PEER_BYTES),
    WAITS_CHECK_MS = 1000,
};

/* --- commits --- */

enum commit_trouble node_find_trouble(const struct node *n, struct error *why)
{
    enum commit_trouble trouble = commit_find_trouble(&n->commit, why);

    if (trouble != COMMIT_TROUBLE_NONE && trouble != COMMIT_TROUBLE_HISTORY) {
        (void)error_prefix(why, 0, "cannot commit: ");
    }
    return trouble;
}

/* Logs a warning in which the first mention of `node` is followed by its name. */
static void warn_about_node(struct node *n, uint64_t node, const struct error *line)
{
    char named[sizeof(*line)];
    struct bytes text =
            node_named_text(n, node, bytes_text(line->text), writer_of(named, sizeof(named)));

    node_log(n, LOG_WARN, "%.*s", (int)text.size, (const char *)text.data);
}

static void log_end(struct node *n)
{
    static const char *const ends[] = {
            [COMMIT_TROUBLE_DISK] = "this node can write to its data directory again",
            [COMMIT_TROUBLE_MAJORITY] = "enough nodes are present to commit again",
            [COMMIT_TROUBLE_HISTORY] = "no live node has another commit history any more",
            [COMMIT_TROUBLE_LINK] = "no broken link keeps this node from committing any more",
    };
    char took[FORMAT_TEXT_BYTES];

    node_log(n, LOG_INFO, "%s (after %s)", ends[n->fault_log.trouble.cause],
            format_ms(n->now_ms - n->fault_log.trouble.since_ms, took));
}

static void check_trouble(struct node *n)
{
    struct error why;
    enum commit_trouble cause = node_find_trouble(n, &why);

    if (cause != n->fault_log.trouble.cause) {
        /* A new fault may merely hide the previous fault, so it does not prove a repair. */
        if (n->fault_log.trouble.is_logged && cause == COMMIT_TROUBLE_NONE) {
            log_end(n);
        }
        n->fault_log.trouble = (struct node_trouble){.cause = cause, .since_ms = n->now_ms};
    } else if (cause != COMMIT_TROUBLE_NONE && !n->fault_log.trouble.is_logged &&
               n->now_ms - n->fault_log.trouble.since_ms >= QUIET_MS) {
        warn_about_node(n, commit_trouble_find_node(&n->commit, cause), &why);
        n->fault_log.trouble.is_logged = true;
    }
}

static void log_voters(struct node *n, const struct commit_roster *roster)
{
    char ids[VOTERS_BYTES] = "";
    char name[NODE_PEER_BYTES];

    for (size_t i = 0; i < roster->voters_count; i++) {
        format_append(ids, sizeof(ids), "%s%" PRIu64 "%s", i == 0 ? "" : ", ", roster->voters[i].id,
                node_name_suffix(n, roster->voters[i].id, name));
    }
    node_log(n, LOG_INFO,
            roster->voters_count == 1 ? "the only voter is now node %s"
                                      : "the voters are now nodes %s",
            ids);
}

static void check_voters(struct node *n)
{
    const struct commit_roster *roster = &n->commit.decided.roster;
    const struct commit_roster *logged = &n->fault_log.roster;

    if (roster->former_history != 0 && roster->former_history == logged->history) {
        node_log(n, LOG_WARN,
                "the cluster was recovered by force; commits that only the absent voters knew are "
                "lost");
    }
    if (roster->voters_count > 0 && !commit_roster_has_same_voters(roster, logged)) {
        log_voters(n, roster);
    }
    n->fault_log.roster = *roster;
}

void node_log_commit_changes(struct node *n)
{
    check_voters(n);
    /* An inactive node does not look for faults. It is skipped, because its lack of a fault would
     * otherwise be logged as a repair. */
    if (commit_self(&n->commit)->active) {
        check_trouble(n);
    }
}

/* --- losses between peers --- */

/* Losses that follow a warning closely are added up for the next one, unless the node has left and
 * will have no later chance to log them. */
static void log_losses(struct node *n, const char *stage, struct shuffle_pair *pair)
{
    uint64_t lost = pair->lost_messages - pair->logged_messages;
    uint64_t gaps = pair->gaps - pair->logged_gaps;
    char count[FORMAT_TEXT_BYTES];
    struct error line;

    if (lost + gaps == 0 || (n->now_ms < pair->next_log_ms && n->state != NODE_LEFT)) {
        return;
    }
    if (lost > 0) {
        (void)error_set(&line, 0, "stage %s has lost %s message%s to the peer on node %" PRIu64,
                stage, format_count(lost, count), lost == 1 ? "" : "s", pair->node);
        warn_about_node(n, pair->node, &line);
    }
    if (gaps > 0) {
        (void)error_set(&line, 0,
                "stage %s has %s gap%s in the messages from the peer on node %" PRIu64, stage,
                format_count(gaps, count), gaps == 1 ? "" : "s", pair->node);
        warn_about_node(n, pair->node, &line);
    }
    pair->logged_messages = pair->lost_messages;
    pair->logged_gaps = pair->gaps;
    pair->next_log_ms = n->now_ms + LOSS_LOG_MS;
}

/* A program may have no use for its remaining records, so this is not a warning. */
static void log_unread_records(struct node *n, struct shuffle_stage *stage)
{
    char count[FORMAT_TEXT_BYTES];

    if (stage->new_unread_records > 0) {
        node_log(n, LOG_INFO, "the peer of stage %s on this node has discarded %s unread record%s",
                stage->name, format_count(stage->new_unread_records, count),
                stage->new_unread_records == 1 ? "" : "s");
        stage->new_unread_records = 0;
    }
}

void node_log_losses(struct node *n)
{
    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        log_unread_records(n, stage);
        for (size_t i = 0; i < stage->pairs.count; i++) {
            log_losses(n, stage->name, &stage->pairs.items[i]);
        }
    }
}

/* --- stalled stages --- */

static void log_wait(struct node *n, const struct stage_reason *wait)
{
    bool commits = stage_reasons_find(&n->commit.waiting, wait->stage) != NULL;
    char named[sizeof(struct error)];
    struct bytes text = node_named_text(n, wait->node, wait->text, writer_of(named, sizeof(named)));

    node_log(n, LOG_WARN, "stage %.*s %s for 10 s: %.*s", (int)wait->stage.size,
            (const char *)wait->stage.data, commits ? "has not committed" : "has been stalled",
            (int)text.size, (const char *)text.data);
}

/* The stall may have ended because the programs exited, so the message does not claim that records
 * are flowing again. */
static void log_wait_end(struct node *n, const struct stage_reason *wait)
{
    char took[FORMAT_TEXT_BYTES];

    node_log(n, LOG_INFO, "stage %.*s is no longer waiting (after %s)", (int)wait->stage.size,
            (const char *)wait->stage.data, format_ms(n->now_ms - wait->since_ms, took));
}

/* A stall is logged once, and again if only a change to the program can end it. */
static bool is_news(const struct node *n, const struct stage_reason *wait)
{
    const struct stage_reason *logged = stage_reasons_find(&n->fault_log.stalled, wait->stage);

    return logged == NULL ||
           (wait->code == SHUFFLE_WAIT_OTHER_HANDLE && logged->code != wait->code);
}

/* Logs the congestion that has become ten seconds old since the check at `checked_ms`. */
static void log_congestion(struct node *n, uint64_t checked_ms)
{
    for (size_t i = 0; i < n->streams.congested.count; i++) {
        const struct stage_reason *wait = &n->streams.congested.items[i];
        uint64_t due_ms = wait->since_ms + SHUFFLE_STALLED_REPORT_MS;
        uint64_t suspect = node_is_starved(n, wait->node) ? wait->node : n->options.id;

        if (checked_ms >= due_ms || due_ms > n->now_ms) {
            continue;
        }
        if (node_is_starved(n, suspect)) {
            node_log(n, LOG_INFO, "stage %.*s is waiting, because node %" PRIu64 " %s",
                    (int)wait->stage.size, (const char *)wait->stage.data, suspect,
                    NODE_STARVED_TEXT);
        } else {
            node_log(n, LOG_INFO, "stage %.*s is %.*s", (int)wait->stage.size,
                    (const char *)wait->stage.data, (int)wait->text.size,
                    (const char *)wait->text.data);
        }
    }
}

void node_check_waits(struct node *n)
{
    const struct stage_reasons *waits = &n->streams.waits;
    struct stage_reasons reported = {.items = NULL};

    if (n->now_ms < n->fault_log.check_ms) {
        return;
    }
    node_log_losses(n);
    node_check_pressure(n);
    shuffle_stalled_update(&n->streams, n->now_ms);
    log_congestion(n, MAX(n->fault_log.check_ms, WAITS_CHECK_MS) - WAITS_CHECK_MS);
    n->fault_log.check_ms = n->now_ms + WAITS_CHECK_MS;
    for (size_t i = 0; i < waits->count; i++) {
        const struct stage_reason *wait = &waits->items[i];

        if (n->now_ms < wait->since_ms + SHUFFLE_STALLED_REPORT_MS) {
            continue;
        }
        if (is_news(n, wait)) {
            log_wait(n, wait);
        }
        stage_reasons_copy(&reported, wait);
        reported.items[reported.count - 1].since_ms = wait->since_ms;
    }
    for (size_t i = 0; i < n->fault_log.stalled.count; i++) {
        const struct stage_reason *before = &n->fault_log.stalled.items[i];

        if (stage_reasons_find(&reported, before->stage) == NULL) {
            log_wait_end(n, before);
        }
    }
    stage_reasons_clear(&n->fault_log.stalled);
    n->fault_log.stalled = reported;
}
