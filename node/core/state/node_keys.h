/* The names of the KV entries that nodes publish about themselves. docs/internals describes
 * their values. Each *_PREFIX is followed by the name of a stage, a group or a node. */
#pragma once

#include "gossip/members/entry_keys.h"

/* Entries shared with LaminarDB, a streaming database whose nodes can join a Weft cluster. */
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
#define NODE_LEVEL_KEY "weft:level" /* The node's protocol level, in decimal. */
#define NODE_ZONE_KEY "weft:zone" /* The value of node.zone, unless that is empty. */
/* The generation that the node had when its current session began. The value does not change when
 * the node raises its generation without restarting (node/core/node_rejoin.c). */
#define NODE_SESSION_KEY "weft:session"
#define NODE_PORT_KEY "weft:port" /* Promises that the shuffle port is open until the node exits. */
/* Present once a slow link has made the node drain for longer than usual. */
#define NODE_LONG_DRAIN_KEY "weft:long-drain"
#define NODE_CLUSTER_KEYS_KEY "weft:keys"
#define NODE_KEYS_OBSTACLE_KEY "weft:keys-obstacle"
#define NODE_FORGET_MEMBER_PREFIX "weft:forget:"

/* Stages, checkpoints, commits and groups. */
#define NODE_SINKS_KEY "weft:sinks" /* The node's sinks, continued in `weft:sinks:2` and so on. */
#define NODE_PEER_ENDS_KEY "weft:peer_ends" /* See shuffle/tables/peer_ends.h. */
#define NODE_PLACE_PREFIX "weft:place:"
#define NODE_EPOCH_FLOOR_KEY "weft:epoch"
/* Present if the node takes part in commits. The value lists its exactly-once sinks. */
#define NODE_COMMITS_KEY "weft:commits"
/* The stages in which the node's sinks read specific partitions. */
#define NODE_PARTITIONED_KEY "weft:partitioned"
#define NODE_EPOCHS_KEY "weft:epochs" /* What the node knows about commit epochs. */
/* Present while the node runs a sink of an unfinished job that lists its sources by name. */
#define NODE_JOB_PREFIX "weft:job:"
#define NODE_SERVED_KEY "weft:served" /* The listed jobs that have just ended on the node. */
#define NODE_PIPES_PREFIX "weft:pipes:"
/* Present while a program on this node is waiting for the named group to start. */
#define NODE_GROUP_PREFIX "weft:group:"

/* Entries about a stage's *destination*, which is the set of PostgreSQL tables that its workers
 * write to (node/admission/destination_entries.h). */
#define NODE_ASSIGNMENT_PREFIX "weft:tables:"
#define NODE_WORKERS_PREFIX "weft:destination:"
#define NODE_NEEDS_PREFIX "weft:needs:"
#define NODE_LOCATION_PREFIX "weft:location:"
#define NODE_CONTESTED_PREFIX "weft:contested:"
#define NODE_LAST_COMMIT_PREFIX "weft:stored:"
/* Present if the stage has been released, but its workers will probably return. */
#define NODE_EXPECTED_PREFIX "weft:expected:"
/* Present once the node has heard of any destination. */
#define NODE_NEEDS_KEY "weft:needs"
/* The list in which releases 0.6 to 0.15 have stored all destinations. */
#define NODE_DESTINATIONS_KEY "weft:destinations"

/* Monitoring. */
#define NODE_BACKLOG_KEY "load:backlog"
#define NODE_FAULTS_KEY "load:faults"
#define NODE_DATABASES_KEY "load:databases"
#define NODE_SOURCES_KEY "load:sources"
#define NODE_INCIDENTS_KEY "load:incidents"
#define NODE_PRESSURE_KEY "load:pressure" /* Present while the node lacks processor time. */
#define NODE_RUNS_KEY "load:runs"
#define NODE_FORGET_REPORTS_PREFIX "load:forget:" /* Followed by STAGE or STAGE/INDEX. */
#define NODE_SAMPLING_KEY "weft:sampling"
