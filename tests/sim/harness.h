/* What tests need of the simulator and `weft sim` does not: more faults, identities,
 * conditions and counters.
 *
 * All functions take a world of sim/world.h and nodes by their numbers. Counters
 * and probes begin at the first call of a function that uses them, or at
 * world_observe. */
#pragma once

#include "sim/internal.h"

enum {
    PROBES_MAX = 1024, /* of one world */
};

/* --- the environment of a test program ------------------------------------------------ */

/* The nodes of a list such as "3,7", valid until the next call. */
const bool *harness_only(const char *list);

/* Prints the state of each node at that virtual time and exits with 0. */
void world_end_at(struct world *w, uint64_t ms);

const struct keyring *harness_keys(void);

/* The defaults with this gossip interval and with `cluster.new`, changed by `tune` unless it is
 * NULL; valid until the next call. */
const struct node_options *harness_settings(
        uint64_t interval_ms, void (*tune)(struct node_options *options));

/* As world_new, with harness_settings by default. The environment has precedence:
 *
 *   WEFT_SEED=N    the seed
 *   WEFT_TRACE=1   prints all events
 *   WEFT_UNTIL=MS  as world_end_at
 *   WEFT_ONLY=3,7  restricts faults and the trace to these nodes
 *   WEFT_KEY=1     encrypts everything between the nodes */
struct world *world_open(const struct world_options *options);

/* --- extensions of the model, which world_open installs --- */

void world_add_uplinks(struct world *w);

/* Ends a write that was not synced. It is lost, torn or complete. */
void world_interrupt_commits(
        struct world *w, struct world_node *n, const struct commit_write *write);
/* Checks the file of a process that ends. */
void world_check_commits(const struct world *w, struct world_node *n);

void world_on_other_frame(struct world *w, struct world_program *c, const struct frame *frame);
void world_on_sent_batch(struct world *w, struct world_program *c);

/* --- programs --- */

struct world_source_options {
    uint64_t node;
    const char *stage;
    uint32_t sinks; /* The number of sinks to wait for. */
    uint64_t records; /* The total number of records, or 0 to send until world_end_source. */
    uint64_t pace_us; /* The time between records, or 0 to send as fast as the node reads. */
    size_t record_bytes; /* The size of each record. The minimum and default is 16. */
    uint64_t keys; /* The number of distinct keys, or 0 if all keys differ. */
    const char *name; /* The name under which the source resumes, or NULL. */
    /* If the name had finished, promise to report the end of this run, as clients do since 0.8. */
    bool reports_end;
};

struct world_sink_options {
    uint64_t node;
    const char *stage;
    /* The number of sources to wait for, or 0 to keep running, as --follow does. */
    uint32_t sources;
    const char *listed; /* The text of a list of that many sources, or NULL to count them. */
    uint64_t pace_us; /* The time that the sink takes to process one record. */
    size_t window_bytes; /* The credit that the sink grants, or 0 for 64 KiB. */
    bool commits; /* Act like `recv --commit-to`. The caller must handle the records. */
    /* With `commits`, the worker's previous number, and otherwise the number of workers. 0 means
     * none. */
    uint32_t number;
    uint32_t workers; /* With `commits`, the option --workers, or 0. */
    /* With `commits`, the worker claims this partition out of `partitions`, unless that is 0. */
    uint32_t partition;
    uint32_t partitions;
    uint32_t interval_ms; /* With `commits`, the commit interval, or 0 to state none. */
    uint64_t destination; /* With `commits`, the id of a PostgreSQL worker's tables, or 0. */
    uint64_t location; /* The location of those tables, or 0. */
};

/* These two functions start a program on a node that is up, and return the program's number. */
size_t world_source(struct world *w, const struct world_source_options *o);
size_t world_sink(struct world *w, const struct world_sink_options *o);

/* --- state --- */

uint64_t world_interval_ms(const struct world *w);

/* A second generator of the run's seed. */
struct prng *world_rng(struct world *w);

bool world_is_down(struct world *w, uint64_t node);

bool world_is_paused(const struct world *w, uint64_t node);

bool world_is_running(struct world *w, uint64_t program);

size_t world_false_deaths(const struct world *w);

size_t world_commits(const struct world *w);

uint64_t world_committed_epoch(const struct world *w);

/* Of a node, or 0: of all nodes. */
struct world_traffic world_traffic(const struct world *w, uint64_t node);

/* Runs for so many gossip intervals. */
void world_run_intervals(struct world *w, uint64_t intervals);

/* --- counters and probes ----------------------------------------------------------- */

/* Begins to count. */
void world_observe(struct world *w);

/* How often a node added a member again after it had removed the same process. */
size_t world_readded(struct world *w);

/* A hash of the datagrams that a node has received, with time and sender. */
uint64_t world_received(struct world *w, uint64_t node);

/* Datagrams that a node has dropped because they were V1. */
size_t world_dropped_v1(struct world *w, uint64_t from, uint64_t node);

/* How often a node was told that it may have been declared dead. */
size_t world_late_reports(const struct world *w, uint64_t node);

void world_reset_false_deaths(struct world *w);

/* A hash of all datagrams since world_observe; equal in equal runs. */
uint64_t world_fingerprint(struct world *w);

size_t world_programs(const struct world *w);

/* Writes a key whose arrival is measured. Nodes that die are not waited for. */
void world_probe(struct world *w, uint64_t node);

/* UINT64_MAX if it has not arrived everywhere. */
uint64_t world_probe_took_ms(struct world *w, size_t probe);

/* Of the latest probe. */
bool world_probe_has_arrived(struct world *w, uint64_t unused);

/* The time within which this share of all probes arrived everywhere. */
uint64_t world_probe_ms(struct world *w, double share);

/* --- faults --------------------------------------------------------------------------- */

/* Prevents the first start of a node; world_restart starts it. */
void world_hold(struct world *w, uint64_t node);

/* Starts a process with the generation of the previous one, which no node does itself.
 * Keys are not checked any more. */
void world_restart_same(struct world *w, uint64_t node);

/* Starts a node that is down without the setting data_dir. Its data remains for the next
 * restart. */
void world_restart_without_disk(struct world *w, uint64_t node);

/* Like world_set_cut, but for connections only, as if a firewall dropped TCP and let gossip
 * pass. */
void world_set_tcp_cut(struct world *w, uint64_t from, uint64_t to, bool is_cut);

void world_pause_all(struct world *w);

void world_resume_all(struct world *w);

/* Of all pairs. */
void world_set_links(struct world *w, const struct world_link *link);

/* Cuts a node off from all others. */
void world_isolate(struct world *w, uint64_t node);

/* The node receives nothing, but what it sends still arrives. */
void world_cut_inbound(struct world *w, uint64_t node);

/* The node and all others reach each other by gossip alone. */
void world_isolate_tcp(struct world *w, uint64_t node);

/* Ends all cuts of the node. */
void world_rejoin(struct world *w, uint64_t node);

/* Cuts the nodes up to `last` off from the others, and ends all other cuts. */
void world_partition(struct world *w, uint64_t last);

/* A link from or to the node is cut, at least for TCP. */
bool world_is_cut(const struct world *w, uint64_t node);

enum world_strike {
    WORLD_STRIKE_NONE,
    WORLD_STRIKE_PAUSE,
    WORLD_STRIKE_KILL,
    WORLD_STRIKE_LOSE, /* its host */
    WORLD_STRIKE_CUT, /* isolates it */
};

void harness_pause(struct world *w, uint64_t node);

void harness_resume(struct world *w, uint64_t node);

/* Applies the fault after so many more effects of the node, within its turn. */
void world_strike(struct world *w, uint64_t node, enum world_strike strike, uint64_t effects);

/* The disk completes no write until it is released. */
void world_hang_disk(struct world *w, uint64_t node, bool hangs);

/* All writes to the disk fail. */
void world_fail_disk(struct world *w, uint64_t node, bool fails);

/* Each sync that begins from now on takes this much longer, also after a restart. */
void world_slow_disk(struct world *w, uint64_t node, uint64_t sync_ms);

bool world_has_bad_disk(const struct world *w, uint64_t node);

/* Ends all faults except death. */
void world_heal(struct world *w);

size_t world_barrier(struct world *w, uint64_t node);

/* The program dies. */
void world_kill_program(struct world *w, size_t program);

void world_hang_program(struct world *w, size_t program, bool hangs);

/* Changes the time that the program takes for a record. */
void world_set_pace(struct world *w, size_t program, uint64_t pace_us);

/* --- identities ------------------------------------------------------------------------- */

/* The id of another node, for a node that is down. Checkpoints are not checked any
 * more. */
void world_set_id(struct world *w, uint64_t node, uint64_t id);

/* Of a node that is down; "weft" by default. Borrowed. */
void world_set_cluster(struct world *w, uint64_t node, const char *cluster);

/* The only seed of a node, now and after restarts; the node itself: no seed. */
void world_set_seed(struct world *w, uint64_t node, uint64_t seed);

/* From its next start. `reads_v1`: false for chitchat before 0.12, which drops V1;
 * effective at once. */
void world_set_protocol(
        struct world *w, uint64_t node, enum gossip_protocol protocol, bool reads_v1);

/* From its next start: the messages of chitchat, without Weft's additions. */
void world_set_plain(struct world *w, uint64_t node, bool is_plain);

/* A node that is down loses this address. */
void harness_set_address(struct world *w, struct world_node *n, uint64_t address);

/* Moves a node to another address, 1 to twice `nodes`, which no running node has. The
 * process does not notice it. Its connections are lost. */
void world_move(struct world *w, uint64_t node, uint64_t address);

void harness_notice_move(struct world *w, const struct world_event *event);

/* The same; the process notices it within a second in which it runs. */
void world_move_noticed(struct world *w, uint64_t node, uint64_t address);

uint64_t world_free_address(const struct world *w);

uint64_t world_generation(const struct world *w, uint64_t node);

/* --- keys --------------------------------------------------------------------------------- */

void world_delete(struct world *w, uint64_t node, const char *key);

/* The value that `node` has of a key of `owner`, at most 255 bytes, valid until the next
 * call; NULL: none. */
const char *world_get(struct world *w, uint64_t node, uint64_t owner, const char *key);

/* --- what nodes know of each other ----------------------------------------------------------- */

/* The latest process of `other`, as a member that `node` knows; or NULL. */
const struct gossip_member *harness_member(const struct world *w, uint64_t node, uint64_t other);

bool world_knows(struct world *w, uint64_t node, uint64_t other);

bool world_is_live(struct world *w, uint64_t node, uint64_t other);

/* A node that is up has ever declared this process dead. */
bool world_was_declared_dead(struct world *w, uint64_t node);

/* Conditions for world_within. */

/* No other node has a live member with the id of this node. */
bool world_agrees_down(struct world *w, uint64_t node);

/* All nodes find the present process of this node live. */
bool world_agrees_up(struct world *w, uint64_t node);

/* No other node knows the latest process of this node. */
bool world_agrees_removed(struct world *w, uint64_t node);

/* All nodes have the same keys of all nodes. */
bool world_converged(struct world *w, uint64_t unused);
