/* The state of the commit core. */
#pragma once

#include "base/actions.h"
#include "node/commit/log.h"
#include "node/commit/roster.h"
#include "node/control/control_json.h"
#include "shuffle/state/members.h"

enum {
    /* The longest record with its NUL. A CONTROL frame adds its tag and kind. */
    COMMIT_TEXT_BYTES = SHUFFLE_FRAME_MAX - 1,
    COMMIT_STAGES_MAX = CONTROL_STAGES_MAX,
    COMMIT_LOST_MAX = 256, /* lost sinks that are still in a placement */
    COMMIT_SLOW_MAX = 16,
    /* Users who have no more source names than this never lose one by eviction. */
    COMMIT_USER_NAMES_KEPT = CONTROL_NAMES_MAX / 2,
};

/* The keeper of values with a roster. No node has this id (node/commit/keeper.c). */
#define COMMIT_KEEPER_FENCE UINT64_MAX

/* Published as its history by a node whose log contradicts that of the history that it would
 * otherwise belong to. */
#define COMMIT_HISTORY_DIVERGED UINT64_MAX

struct commit_options {
    uint64_t id;
    uint64_t generation;
    uint64_t align_timeout_ms;
    uint32_t expect; /* nodes of the whole cluster; 0 = unknown */
    uint32_t voters_max; /* 1 to CONTROL_VOTERS_MAX */
    uint64_t seed; /* random, and different at each start */
    bool has_disk; /* the node has a data_dir */
    const char *stored; /* state of an earlier run, or NULL */
};

struct commit_term {
    uint64_t round;
    uint64_t leader;
};

/* Placement in force of a stage. */
struct commit_place {
    char stage[SHUFFLE_STAGE_MAX + 1];
    struct shuffle_wire_sinks sinks; /* owned */
    uint64_t cut_epoch; /* the latest whose cut may have included the stage */
};

struct commit_lost {
    char stage[SHUFFLE_STAGE_MAX + 1];
    struct shuffle_sink_id sink;
    uint64_t since_ms;
};

/* Stages that a member has reported as blocked. */
struct commit_report {
    uint64_t node;
    uint64_t until_ms; /* unless it reports again */
    struct shuffle_waits blocked;
};

/* A stage whose sinks need longer for their part of a cut than others should wait. */
struct commit_slow {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t wait_ms; /* for its sinks */
};

/* A member that does not answer. */
struct commit_silent {
    uint64_t id;
    uint64_t since_ms;
};

/* What this node has accepted for the next epoch. */
struct commit_accepted {
    char *text; /* the ACCEPT record, or NULL */
    uint64_t epoch;
    uint64_t keeper;
    struct commit_term term;
};

/* A leader:
 *
 *   FOLLOWING ──elected──► ELECTING ──quorum──► LEADING ──prepare──► CUTTING
 *       ▲                     │                  ▲  │                  │
 *       │                     │ accepted value   │  │ no cut           │ all written
 *       │                     └──────────► ACCEPTING ◄─────────────────┘
 *       └── another node leads, or has a higher term */
enum commit_state {
    COMMIT_FOLLOWING,
    COMMIT_ELECTING,
    COMMIT_LEADING,
    COMMIT_CUTTING,
    COMMIT_ACCEPTING,
};

struct commit_participant {
    uint64_t id;
    uint64_t generation;
    bool has_answered; /* in the present state */
    uint64_t disk; /* the disk id in that answer */
    /* of its latest message in that state, or of our first */
    uint64_t heard_ms;
};

/* What the first epoch of a term does to the roster. */
enum commit_change {
    COMMIT_KEEPS_ROSTER,
    COMMIT_CHANGES_ROSTER,
    COMMIT_FOUNDS_HISTORY,
};

/* What an operator has asked the leader to do about absent voters. */
enum commit_forgetting {
    COMMIT_FORGETS_NOTHING,
    COMMIT_FORGETS_VOTERS,
    COMMIT_FORGETS_BY_FORCE,
};

struct commit_lead {
    enum commit_state state;
    struct commit_term term;
    struct commit_participant *asked; /* ascending ids, with this node */
    size_t asked_count;
    size_t answers;
    uint64_t attempts; /* of this generation */
    bool is_new; /* no epoch that it has proposed in this term is decided */
    bool is_own; /* it has proposed the value, and not found it in a promise */
    /* In this term, all responding participants take the place of the majority. */
    bool is_forced;
    /* Chosen at the end of the election. `roster` is valid unless the roster is kept. */
    enum commit_change change;
    struct commit_roster roster;
    uint64_t difference;
    struct shuffle_names names; /* with new counts, in the cut */
    /* to decide; ELECTING: found in the promises */
    struct commit_accepted value;
    uint64_t begun_ms; /* of a cut, or an election */
    uint64_t wait_ms; /* that sinks have for their part of the cut */
    uint64_t deadline_ms; /* of a cut */
    uint64_t repeat_ms; /* when messages without an answer are sent again */
    uint64_t begin_ms; /* earliest next attempt */
};

struct commit {
    struct commit_options options;
    const struct shuffle_members *members; /* the other nodes */
    struct shuffle_members own; /* this node alone, with its committing sinks */

    /* Stored. */
    struct commit_term promised;
    struct commit_accepted accepted;
    struct commit_log log;
    struct commit_roster roster;
    uint64_t keeper;
    uint64_t keeper_epoch; /* the first with that keeper; or a later one */
    uint64_t cut_epoch; /* the latest with a cut */
    struct shuffle_names names; /* of sources */
    uint64_t removal_epoch; /* the latest that removed a name */

    struct commit_place places[COMMIT_STAGES_MAX];
    size_t places_count;

    bool has_joined; /* others count on this node's part; its streams wait for that, as
            epochs may be decided without it before */
    bool is_unsure; /* others may have decided epochs since the earlier run: its
            placements are not in force yet */
    size_t asked; /* times that the leader was asked whether they have */

    /* An answer waits until the state that it reports is on disk. */
    bool is_storing;
    bool has_changed; /* since the write that is running began */
    uint64_t store_begun_ms;
    uint64_t store_ms; /* retry after a failed write */
    bool is_disk_failing; /* the latest write has failed, or takes long */
    /* next report to the leader that sinks wait for that; 0 = the last one said they do not */
    uint64_t disk_ms;
    uint64_t answer_to; /* 0 = none */
    enum control_step answer;
    uint64_t stored_to; /* the same for the write that is running */
    enum control_step stored;

    /* This node's part in the latest cut. */
    uint64_t cut; /* 0 = none, or decided */
    uint64_t epoch; /* that it may become */
    uint64_t attempt;
    bool has_sinks; /* of stages that are cut */
    bool is_written;
    uint64_t difference; /* of the written part */
    struct shuffle_names counted; /* its names with new counts */
    uint64_t cut_by; /* the leader to answer */
    bool is_split; /* that leader can leave out blocked stages */
    /* when it gets the next sign of life; UINT64_MAX = never */
    uint64_t sign_ms;
    struct shuffle_waits blocked; /* stages that cannot be cut here */

    struct commit_lead lead;
    uint64_t seen_round; /* the highest of any term */
    uint64_t ask_ms; /* when this node asks for missing placements (again) */
    /* since when the leader ignores `want`; 0 = it does not */
    uint64_t unanswered_ms;
    bool is_wanted; /* a member has asked the leader for an epoch */
    /* the latest that has to be decided, with or without a cut */
    uint64_t wanted_epoch;
    bool must_plan; /* placements may have to change */
    bool must_review; /* the roster may have to change */
    uint64_t review_ms; /* when `must_review` is set next; UINT64_MAX = never */
    enum commit_forgetting forgetting;
    uint64_t forgetting_until_ms;
    /* When this node next asks a member with another history for its state; UINT64_MAX = never. */
    uint64_t history_ms;
    size_t history_turn;
    /* After a forced recovery, gossip shows the other survivors with the former history for a few
     * rounds. Until this time they do not count as foreign; 0 = that time has passed. */
    uint64_t former_until_ms;
    /* Names that the next epoch should grant or remove. */
    struct shuffle_names requested;
    bool must_count; /* a name is requested whose source may have ended: a cut shows it */
    struct commit_lost lost[COMMIT_LOST_MAX];
    size_t lost_count;

    /* What the leader leaves out (node/commit/blocked.c). */
    struct commit_report *reports;
    size_t reports_count;
    struct commit_slow slow[COMMIT_SLOW_MAX];
    size_t slow_count;
    struct commit_silent *silent;
    size_t silent_count;
    bool is_cut_off; /* most members are silent: another node should lead */
    struct shuffle_waits without; /* stages that the next cut leaves out */
    uint64_t watch_ms; /* when all this is checked again; UINT64_MAX = never */

    uint64_t waiting_ms; /* when `waiting` is found again */
    /* stages that get no epochs for a second or more */
    struct shuffle_waits waiting;
    /* those of them that the leader has reported */
    struct shuffle_waits reported;
    uint64_t reported_until_ms; /* unless the leader repeats it */

    struct control_memory memory; /* of stored records while they are read */
    char *text; /* the record that is being written */
    char *log_text;
    struct actions actions;
};
