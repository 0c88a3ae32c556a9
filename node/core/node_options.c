#include "node/core/node_options.h"

enum {
    POOL_RESERVE_BYTES = 8 * 1024 * 1024, /* Reserved for short frames on peer connections. */
};

static const enum gossip_protocol protocols[] = {
        [CONF_PROTOCOL_V0] = GOSSIP_PROTOCOL_V0,
        [CONF_PROTOCOL_V1] = GOSSIP_PROTOCOL_V1,
        [CONF_PROTOCOL_AUTO] = GOSSIP_PROTOCOL_AUTO,
};

static struct gossip_options gossip_of(const struct conf *conf)
{
    struct gossip_options o = gossip_options_default(conf->gossip.interval_ms);

    o.has_new_address = conf->gossip.bind.port == 0 && conf->gossip.advertise.port == 0;
    o.protocol = protocols[conf->gossip.protocol];
    o.fanout = conf->gossip.fanout;
    o.phi.threshold = conf->gossip.phi;
    o.phi.min_mean_ms = (uint32_t)conf->gossip.min_mean_ms;
    o.dead_grace_ms = conf->gossip.dead_grace_ms;
    o.tombstone_grace_ms = conf->gossip.tombstone_grace_ms;
    o.members_max = conf->gossip.members_max;
    o.value_max_bytes = conf->kv.max_value_bytes;
    o.node_state_max_bytes = conf->kv.max_node_state_bytes;
    o.remote_max_bytes = conf->kv.max_remote_bytes;
    return o;
}

static struct shuffle_pool_options pool_of(const struct conf *conf)
{
    struct shuffle_pool_options o = shuffle_pool_defaults();

    o.vnodes = (uint32_t)conf->shuffle.vnodes;
    o.max_frame_bytes = conf->shuffle.max_frame_bytes;
    o.forbids_aegis = conf->security.aegis == CONF_NO;
    o.reserve_bytes = POOL_RESERVE_BYTES;
    o.connect_timeout_ms = conf->shuffle.connect_timeout_ms;
    o.peer_timeout_ms = conf->shuffle.peer_timeout_ms;
    o.reconnect_min_ms = conf->shuffle.reconnect_min_ms;
    o.reconnect_max_ms = conf->shuffle.reconnect_max_ms;
    return o;
}

static struct shuffle_streams_options streams_of(const struct conf *conf)
{
    return (struct shuffle_streams_options){
            .vnodes = (uint32_t)conf->shuffle.vnodes,
            .window_bytes = conf->shuffle.window_bytes,
            .max_frame_bytes = conf->shuffle.max_frame_bytes,
            .connect_timeout_ms = conf->shuffle.connect_timeout_ms,
            .peer_timeout_ms = conf->shuffle.peer_timeout_ms,
            .align_timeout_ms = conf->checkpoint.align_timeout_ms,
            .streams_max = SHUFFLE_STREAMS_MAX,
    };
}

static struct checkpoint_options checkpoint_of(const struct conf *conf)
{
    return (struct checkpoint_options){
            .interval_ms = conf->checkpoint.interval_ms,
            .align_timeout_ms = conf->checkpoint.align_timeout_ms,
            .patience = (uint32_t)conf->checkpoint.patience,
            .expect = (uint32_t)conf->checkpoint.expect,
    };
}

struct node_options node_options_of(const struct conf *conf)
{
    return (struct node_options){
            .zone = conf->node.zone,
            .cluster = conf->cluster.name,
            .has_seeds = conf->cluster.seed.count > 0,
            .is_cluster_new = conf->cluster.is_new == CONF_YES,
            .needs_expect = !addr_is_loopback(&conf->gossip.bind),
            .gossip = gossip_of(conf),
            .pool = pool_of(conf),
            .streams = streams_of(conf),
            .checkpoint = checkpoint_of(conf),
            .voters_max = (uint32_t)conf->checkpoint.voters_max,
            .stop_timeout_ms = conf->node.stop_timeout_ms,
            .is_tracing = conf->log.level == LOG_DEBUG,
            .memory_budget_bytes = conf->shuffle.memory_budget_bytes,
    };
}
