#include "node/core/trace.h"

#include <inttypes.h>

/* --- connections --- */

void node_trace_connection(struct node *n, const struct shuffle_pool_action *action)
{
    char address[ADDR_TEXT_BYTES];

    if (!n->options.is_tracing) {
        return;
    }
    if (action->type == SHUFFLE_POOL_CONNECT) {
        node_log(n, LOG_DEBUG, "opening connection %" PRIu32 " to %s", action->link,
                addr_format(&action->address, address));
    } else if (action->type == SHUFFLE_POOL_UP) {
        node_log(n, LOG_DEBUG, "connection %" PRIu32 " %s node %" PRIu64 " is established",
                action->link, action->outgoing ? "to" : "from", action->node);
    } else if (action->type == SHUFFLE_POOL_DOWN) {
        node_log(n, LOG_DEBUG, "connection %" PRIu32 " %s node %" PRIu64 " has ended: %s",
                action->link, action->outgoing ? "to" : "from", action->node, action->text);
    } else if (action->type == SHUFFLE_POOL_UNREACHABLE) {
        node_log(n, LOG_DEBUG, "an attempt to connect has failed: %s", action->text);
    }
}

/* --- probes, elections and commits --- */

/* What a trace shows of a message. The round is 0 if the message belongs to no term. */
struct summary {
    const char *name;
    struct epoch_term term;
    uint64_t epoch;
};

static struct summary summarize(const struct epoch_message *m)
{
    switch (m->kind) {
    case EPOCH_ELECT:
        return (struct summary){"ELECT", m->elect.term, m->elect.epoch};
    case EPOCH_PROMISE:
        return (struct summary){"PROMISE", m->promise.promised, m->promise.epoch};
    case EPOCH_PREPARE_CUT:
        return (struct summary){
                "PREPARE_CUT", m->prepare_cut.value.term, m->prepare_cut.value.epoch};
    case EPOCH_WRITTEN:
        return (struct summary){"WRITTEN", m->written.term, m->written.epoch};
    case EPOCH_ACCEPT:
        return (struct summary){"ACCEPT", m->accept.term, m->accept.epoch};
    case EPOCH_ACCEPTED:
        return (struct summary){"ACCEPTED", m->accepted.term, m->accepted.epoch};
    case EPOCH_DECIDED:
        return (struct summary){"DECIDED", m->decided.term, m->decided.epoch};
    case EPOCH_CANCEL:
        return (struct summary){"CANCEL", m->cancel.term, m->cancel.epoch};
    case EPOCH_REFUSE:
        return (struct summary){"REFUSE", m->refuse.state.promised, m->refuse.state.epoch};
    case EPOCH_STATE:
        return (struct summary){"STATE", m->state.promised, m->state.epoch};
    case EPOCH_STATE_REQUEST:
        return (struct summary){"STATE_REQUEST", m->state_request.promised, m->state_request.epoch};
    case EPOCH_BLOCKED:
        return (struct summary){"BLOCKED", m->blocked.term, m->blocked.epoch};
    case EPOCH_ASIDE:
        return (struct summary){"ASIDE", m->presence.term, m->presence.epoch};
    case EPOCH_RETURN:
        return (struct summary){"RETURN", m->presence.term, m->presence.epoch};
    case EPOCH_WELCOME:
        return (struct summary){"WELCOME", m->presence.term, m->presence.epoch};
    case EPOCH_PROBE:
        return (struct summary){.name = "PROBE"};
    case EPOCH_PROBE_REPLY:
        return (struct summary){.name = "PROBE_REPLY"};
    case EPOCH_STORING:
        return (struct summary){.name = "STORING"};
    case EPOCH_WANT_CUT:
    case EPOCH_WANT_OUTCOME:
    case EPOCH_WANT_NAMES:
    case EPOCH_WANT_PARTITIONS:
    case EPOCH_WANT_NEW_SINKS:
    case EPOCH_WANT_VOTER_REMOVAL:
        break;
    }
    return (struct summary){.name = "WANT"};
}

void node_trace_commit_message(struct node *n, const char *event, uint64_t peer, struct bytes text)
{
    struct epoch_message message;
    struct summary summary;

    if (!n->options.is_tracing ||
            !epoch_message_read(&n->parse[NODE_PARSE_COMMIT], text, &message)) {
        return;
    }
    summary = summarize(&message);
    if (summary.term.round == 0) {
        node_log(n, LOG_DEBUG, "%s %s node %" PRIu64, summary.name, event, peer);
        return;
    }
    node_log(n, LOG_DEBUG,
            "%s %s node %" PRIu64 " (epoch %" PRIu64 ", term %" PRIu64 " of node %" PRIu64 ")",
            summary.name, event, peer, summary.epoch, summary.term.round, summary.term.leader);
}
