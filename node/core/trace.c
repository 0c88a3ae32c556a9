#include "node/core/trace.h"

#include <inttypes.h>

#include "base/macros.h"
#include "base/text/json_walk.h"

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

/* The kinds that have no name here are requests, which the trace calls WANT. */
static const char *const kind_names[] = {
        [EPOCH_ELECT] = "ELECT",
        [EPOCH_PROMISE] = "PROMISE",
        [EPOCH_PREPARE_CUT] = "PREPARE_CUT",
        [EPOCH_WRITTEN] = "WRITTEN",
        [EPOCH_ACCEPT] = "ACCEPT",
        [EPOCH_ACCEPTED] = "ACCEPTED",
        [EPOCH_DECIDED] = "DECIDED",
        [EPOCH_CANCEL] = "CANCEL",
        [EPOCH_REFUSE] = "REFUSE",
        [EPOCH_STATE] = "STATE",
        [EPOCH_STATE_REQUEST] = "STATE_REQUEST",
        [EPOCH_BLOCKED] = "BLOCKED",
        [EPOCH_ASIDE] = "ASIDE",
        [EPOCH_RETURN] = "RETURN",
        [EPOCH_WELCOME] = "WELCOME",
        [EPOCH_PROBE] = "PROBE",
        [EPOCH_PROBE_REPLY] = "PROBE_REPLY",
        [EPOCH_STORING] = "STORING",
};

/* Every message that belongs to a term has the same three fields for that term and its epoch. */
void node_trace_commit_message(struct node *n, const char *event, uint64_t peer, struct bytes text)
{
    struct epoch_message message;
    const char *name = "WANT";
    struct epoch_term term;
    uint64_t epoch;

    if (!n->options.is_tracing ||
            !epoch_message_read(&n->parse[NODE_PARSE_COMMIT], text, &message)) {
        return;
    }
    if (message.kind < COUNT_OF(kind_names) && kind_names[message.kind] != NULL) {
        name = kind_names[message.kind];
    }
    if (!json_walk_digits(text, "round", &term.round) || term.round == 0 ||
            !json_walk_digits(text, "by", &term.leader) ||
            !json_walk_digits(text, "epoch", &epoch)) {
        node_log(n, LOG_DEBUG, "%s %s node %" PRIu64, name, event, peer);
        return;
    }
    node_log(n, LOG_DEBUG,
            "%s %s node %" PRIu64 " (epoch %" PRIu64 ", term %" PRIu64 " of node %" PRIu64 ")",
            name, event, peer, epoch, term.round, term.leader);
}
