/* Shared by the files of the placement core. */
#pragma once

#include "node/control/compat.h"
#include "node/control/leader.h"
#include "node/placement/placement.h"

/* After this many gossip intervals a member without an answer is not waited for. */
enum {
    PLACEMENT_SILENT_INTERVALS = 3
};

/* True if the member is asked for its sink. */
bool placement_is_asked(const struct shuffle_member_entry *entry);

bool placement_is_silent(const struct placement *p, uint64_t id);

void placement_emit(struct placement *p, enum placement_action_type type, uint64_t peer,
        const struct control_placing *message);

/* --- list.c --- */

/* Begins a list unless one runs, and notes that the node wants its result. */
void placement_list_for(
        struct placement *p, uint64_t now_ms, struct bytes stage, uint64_t node, uint64_t want);

/* The answer of a member: its sink, and the placement in force there. */
void placement_list_answer(
        struct placement *p, uint64_t from, const struct control_placing *message);

/* A member has answered a higher ballot. */
void placement_list_rejected(
        struct placement *p, uint64_t now_ms, const struct control_placing *message);

/* Sends what is due, and ends lists that wait for no answer. */
void placement_lists_tick(struct placement *p, uint64_t now_ms);

void placement_list_close(struct placement_list *list);
void placement_kept_close(struct placement_kept *kept);
