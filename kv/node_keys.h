/* The names of the KV entries that nodes publish about themselves. docs/internals/wire.md describes
 * their values. A prefix is followed by the name of a stage, a group or a node. */
#pragma once

/* The entries that LaminarDB's members publish too. */
#define NODE_STATE_KEY "node:state"
#define NODE_NAME_KEY "node:name"
#define NODE_VERSION_KEY "node:version"
#define NODE_RPC_ADDR_KEY "node:rpc_addr"
#define NODE_RAFT_ADDR_KEY "node:raft_addr"
#define NODE_CORES_KEY "load:cores"
#define NODE_MEMORY_KEY "load:memory_bytes"
#define NODE_SHUFFLE_ADDR_KEY "shuffle:addr"
#define NODE_ANNOUNCEMENT_KEY "control:barrier"
#define NODE_ACK_KEY "control:barrier-ack"

/* The node's capabilities and cluster membership. */
/* The node supports gossip messages that are divided into spans (gossip/send.h). */
#define NODE_GOSSIP_KEY "weft:gossip"
#define NODE_PROTOCOL_KEY "weft:protocol" /* The node speaks Weft's own frames. */
#define NODE_LEVEL_KEY "weft:level" /* The node's protocol level, in decimal. */
#define NODE_ZONE_KEY "weft:zone" /* The value of node.zone, unless that is empty. */
/* The node's generation at the start of its session. A session continues when a running node
 * changes its generation (node/core/cluster/session.c). */
#define NODE_SESSION_KEY "weft:session"
#define NODE_PORT_KEY "weft:port" /* The node keeps its shuffle port open until it exits. */
#define NODE_CLUSTER_KEYS_KEY "weft:keys"
#define NODE_KEYS_OBSTACLE_KEY "weft:keys-obstacle"
#define NODE_FORGET_MEMBER_PREFIX "weft:forget:"

/* Stages, checkpoints, commits and groups. */
#define NODE_SINKS_KEY "weft:sinks" /* Longer lists continue in `weft:sinks:2` and so on. */
#define NODE_PLACE_PREFIX "weft:place:"
#define NODE_PLACING_KEY "weft:placing" /* The node takes part in placing at-most-once stages. */
#define NODE_EPOCH_FLOOR_KEY "weft:epoch"
/* The node takes part in commits. The value lists its participating sinks. */
#define NODE_COMMITS_KEY "weft:commits"
/* The stages in which the node claims partitions. */
#define NODE_PARTITIONED_KEY "weft:partitioned"
#define NODE_EPOCHS_KEY "weft:epochs" /* What the node knows about commit epochs. */
/* The node runs the sink of a job that has an explicit list of sources. */
#define NODE_JOB_PREFIX "weft:job:"
/* A group member on this node is waiting for the named group. */
#define NODE_GROUP_PREFIX "weft:group:"

/* The destinations of stages (node/admission/destination_entries.h). */
#define NODE_CLAIM_PREFIX "weft:tables:"
#define NODE_WORKERS_PREFIX "weft:destination:"
#define NODE_NEEDS_PREFIX "weft:needs:"
#define NODE_LOCATION_PREFIX "weft:location:"
#define NODE_CONTESTED_PREFIX "weft:contested:"
/* The node publishes its claims on destinations through gossip. */
#define NODE_NEEDS_KEY "weft:needs"
/* The entry from which nodes of release 0.6 restore the destinations of stages. */
#define NODE_DESTINATIONS_KEY "weft:destinations"

/* Monitoring. */
#define NODE_BACKLOG_KEY "load:backlog"
#define NODE_FAULTS_KEY "load:faults"
#define NODE_DATABASES_KEY "load:databases"
#define NODE_SOURCES_KEY "load:sources"
#define NODE_INCIDENTS_KEY "load:incidents"
#define NODE_FORGET_REPORTS_PREFIX "load:forget:" /* Followed by STAGE or STAGE/INDEX. */
#define NODE_SAMPLING_KEY "weft:sampling"
