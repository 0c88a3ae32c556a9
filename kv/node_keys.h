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

/* What a node can do, and how it belongs to the cluster. */
#define NODE_GOSSIP_KEY "weft:gossip" /* The node reads spans in gossip. */
#define NODE_PROTOCOL_KEY "weft:protocol" /* The node speaks Weft's own frames. */
#define NODE_LEVEL_KEY "weft:level" /* Its protocol level, in decimal. */
#define NODE_ZONE_KEY "weft:zone" /* The value of node.zone, unless that is empty. */
#define NODE_SESSION_KEY "weft:session" /* The generation with which its session began. */
#define NODE_PORT_KEY "weft:port" /* Its shuffle port stays open until it exits. */
#define NODE_CLUSTER_KEYS_KEY "weft:keys"
#define NODE_KEYS_OBSTACLE_KEY "weft:keys-obstacle"
#define NODE_FORGET_MEMBER_PREFIX "weft:forget:"

/* Stages, checkpoints, commits and groups. */
#define NODE_SINKS_KEY "weft:sinks" /* Longer lists continue in `weft:sinks:2` and so on. */
#define NODE_PLACE_PREFIX "weft:place:"
#define NODE_PLACING_KEY "weft:placing" /* The node takes part in placing at-most-once stages. */
#define NODE_EPOCH_FLOOR_KEY "weft:epoch"
#define NODE_COMMITS_KEY "weft:commits" /* It takes part in commits, with these sinks. */
#define NODE_PARTITIONED_KEY "weft:partitioned" /* It claims partitions of these stages. */
#define NODE_EPOCHS_KEY "weft:epochs" /* What it knows about the epochs. */
#define NODE_JOB_PREFIX "weft:job:" /* It has the sink of a job that lists its sources. */
#define NODE_GROUP_PREFIX "weft:group:" /* A member waits for this group. */

/* The destinations of stages (node/admission/destination_entries.h). */
#define NODE_CLAIM_PREFIX "weft:tables:"
#define NODE_WORKERS_PREFIX "weft:destination:"
#define NODE_NEEDS_PREFIX "weft:needs:"
#define NODE_LOCATION_PREFIX "weft:location:"
#define NODE_CONTESTED_PREFIX "weft:contested:"
#define NODE_NEEDS_KEY "weft:needs" /* The node gossips claims. */
#define NODE_DESTINATIONS_KEY "weft:destinations" /* Release 0.6 restores destinations from it. */

/* Monitoring. */
#define NODE_BACKLOG_KEY "load:backlog"
#define NODE_FAULTS_KEY "load:faults"
#define NODE_DATABASES_KEY "load:databases"
#define NODE_SOURCES_KEY "load:sources"
#define NODE_INCIDENTS_KEY "load:incidents"
#define NODE_FORGET_REPORTS_PREFIX "load:forget:" /* Followed by STAGE or STAGE/INDEX. */
#define NODE_SAMPLING_KEY "weft:sampling"
