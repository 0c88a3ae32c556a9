#include "node/monitor/metrics/counters.h"

#include <assert.h>

struct counter counters_read(const struct node *n, enum counter_id id)
{
    const struct gossip_counters *g = &n->gossip.counters;
    const struct shuffle_count *s = &n->pool.count;
    size_t queued_bytes = node_queued_bytes(n);
    size_t free_bytes = n->budget.max_bytes - n->budget.used_bytes;
    const struct counter table[] = {
            [COUNTER_GOSSIP_ROUNDS] = {"rounds", "gossip_rounds_total", "Rounds of gossip.",
                    g->rounds, 1},
            [COUNTER_GOSSIP_SENT_PACKETS] = {"packets", "gossip_sent_packets_total",
                    "Datagrams sent.", g->sent_packets, 1},
            [COUNTER_GOSSIP_SENT_BYTES] = {"bytes", "gossip_sent_bytes_total",
                    "Bytes sent in datagrams.", g->sent_bytes, 1},
            [COUNTER_GOSSIP_RECEIVED_PACKETS] = {"packets", "gossip_received_packets_total",
                    "Datagrams received.", g->received_packets, 1},
            [COUNTER_GOSSIP_RECEIVED_BYTES] = {"bytes", "gossip_received_bytes_total",
                    "Bytes received in datagrams.", g->received_bytes, 1},
            [COUNTER_GOSSIP_ROUND_DELAY] = {"latest_round_ms", "gossip_round_delay_seconds_max",
                    "The longest delay of a gossip round since the node started.",
                    g->latest_round_ms, 1e3},
            [COUNTER_SHUFFLE_CONNECTIONS] = {"connections", "shuffle_connections",
                    "Open connections with peers.", n->pool.links_count, 1},
            [COUNTER_SHUFFLE_SENT_FRAMES] = {"frames", NULL, NULL, s->frames_out, 1},
            [COUNTER_SHUFFLE_SENT_BYTES] = {"bytes", "shuffle_sent_bytes_total",
                    "Bytes sent to peers.", s->bytes_out, 1},
            [COUNTER_SHUFFLE_RECEIVED_FRAMES] = {"frames", NULL, NULL, s->frames_in, 1},
            [COUNTER_SHUFFLE_RECEIVED_BYTES] = {"bytes", "shuffle_received_bytes_total",
                    "Bytes received from peers.", s->bytes_in, 1},
            [COUNTER_RECORD_MEMORY] = {"queued_bytes", "record_memory_bytes",
                    "Memory in use for records in transit.", queued_bytes, 1},
            [COUNTER_RECORD_MEMORY_LIMIT] = {NULL, "record_memory_limit_bytes",
                    "Limit on memory for records in transit: shuffle.memory_budget minus reserves, "
                    "plus the memory that windows and shared memory have borrowed.",
                    queued_bytes + free_bytes, 1},
            [COUNTER_MEMORY_BUDGET] = {"budget_bytes", NULL, NULL, n->budget.max_bytes, 1},
            [COUNTER_REMOTE_KV_MEMORY] = {"remote_bytes", "remote_keys_bytes",
                    "Memory in use for the KV entries of other nodes.",
                    n->gossip.remote_budget.used_bytes, 1},
            [COUNTER_REMOTE_KV_MEMORY_LIMIT] = {"max_remote_bytes", "remote_keys_limit_bytes",
                    "Limit on memory for the KV entries of other nodes: kv.max_remote.",
                    n->options.gossip.remote_max_bytes, 1},
            [COUNTER_LOOP_BUSY] = {NULL, "loop_busy_seconds_total",
                    "Time that the event loop spent on events.", n->loop.busy_us, 1e6},
            [COUNTER_PROCESSOR_PRESSURE] = {NULL, "processor_pressure_seconds_total",
                    "Time that the event loop waited for a processor.", n->loop.pressure_us, 1e6},
            [COUNTER_LOOP_TURNS] = {NULL, "loop_turns_total", "Iterations of the event loop.",
                    n->loop.turns, 1},
            [COUNTER_LOOP_LONGEST_TURN] = {"longest_turn_us", "loop_turn_seconds_max",
                    "The longest iteration of the event loop since the node started.",
                    n->loop.longest_turn_us, 1e6},
    };

    return table[id];
}

static void add_drop(struct counters_drops *drops, const char *reason, uint64_t count)
{
    assert(drops->count < COUNTERS_DROPS_MAX);
    drops->rows[drops->count].reason = reason;
    drops->rows[drops->count].count = count;
    drops->count++;
}

static void add_gossip_drops(struct counters_drops *drops, const struct node *n)
{
    const struct gossip_counters *c = &n->gossip.counters;

    for (enum gossip_drop i = GOSSIP_DROP_NONE + 1; i < GOSSIP_DROP_COUNT; i++) {
        add_drop(drops, gossip_drop_name(i), c->malformed[i]);
    }
    for (enum gossip_refusal i = 0; i < GOSSIP_REFUSED_COUNT; i++) {
        add_drop(drops, gossip_refusal_name(i), c->refused[i]);
    }
    add_drop(drops, "truncated", c->truncated);
    add_drop(drops, "udp_receive", n->loop.udp_receive);
    add_drop(drops, "udp_refused", n->loop.udp_refused);
    add_drop(drops, "udp_send", n->loop.udp_send);
    add_drop(drops, "udp_full", n->loop.udp_full);
}

struct counters_drops counters_drops(const struct node *n, enum counters_layer layer)
{
    struct counters_drops drops = {.count = 0};

    switch (layer) {
    case COUNTERS_GOSSIP:
        add_gossip_drops(&drops, n);
        break;
    case COUNTERS_ENCRYPTION:
        for (enum gossip_envelope_drop i = 0; i < GOSSIP_ENVELOPE_DROPS; i++) {
            add_drop(&drops, gossip_sealing_drop_name(i), n->sealing.drops[i]);
        }
        break;
    case COUNTERS_SHUFFLE:
        for (enum shuffle_drop i = 0; i < SHUFFLE_DROP_COUNT; i++) {
            add_drop(&drops, shuffle_drop_name(i), n->pool.drops[i]);
        }
        add_drop(&drops, "accept", n->loop.accept);
        break;
    }
    return drops;
}
