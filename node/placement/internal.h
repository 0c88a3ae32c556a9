/* Shared by the files of the placement core. */
#pragma once

#include "node/control/compat.h"
#include "node/control/leader.h"
#include "node/placement/placement.h"

/* A list waits this many gossip intervals for a member's answer. */
enum {
    PLACEMENT_SILENT_INTERVALS = 3
};

/* Returns whether lists ask this member for its sink. */
bool placement_is_asked(const struct shuffle_member_entry *entry);

bool placement_is_silent(const struct placement *p, uint64_t id);

void placement_emit(struct placement *p, enum placement_action_type type, uint64_t peer,
        const struct control_placing *message);

/* --- list.c --- */

/* Begins a list for the stage unless one is running, and notes that `node` wants the result. */
void placement_list_for(
        struct placement *p, uint64_t now_ms, struct bytes stage, uint64_t node, uint64_t want);

/* Notes a member's answer, which contains its sink and the placement in force there. */
void placement_list_answer(
        struct placement *p, uint64_t from, const struct control_placing *message);

/* Retries a list that a member has rejected in favour of a higher ballot. */
void placement_list_rejected(
        struct placement *p, uint64_t now_ms, const struct control_placing *message);

/* Sends the messages that are due, and finishes the lists that need no more answers. */
void placement_lists_tick(struct placement *p, uint64_t now_ms);

void placement_list_close(struct placement_list *list);
void placement_kept_close(struct placement_kept *kept);
