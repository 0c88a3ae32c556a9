/* Requests for a checkpoint from programs and members, the moving of stages before a shutdown,
 * and the checkpoints that place new sinks. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

bool checkpoint_is_requested(const struct checkpoint *c);

/* Returns whether a checkpoint is requested or the periodic one is due. */
bool checkpoint_is_wanted(const struct checkpoint *c, uint64_t now_us);

/* Refuses all waiting requests, because no attempt can begin. */
void checkpoint_requests_refuse(struct checkpoint *c, const char *reason);

/* Binds our requests up to `token` to the attempt that serves them. If this node has no part in
 * that attempt (`is_joined` is false), the requests are sent again instead. */
void checkpoint_requests_bind(
        struct checkpoint *c, uint64_t now_us, uint64_t token, bool is_joined);

/* Answers the requests that were bound to the attempt that has just ended. */
void checkpoint_requests_answer(struct checkpoint *c, uint64_t now_us,
        const struct checkpoint_entry *entry, const struct control_announcement *outcome);
void checkpoint_requests_tick(struct checkpoint *c, uint64_t now_us);
uint64_t checkpoint_requests_due(const struct checkpoint *c);

/* Returns whether our next attempt has to move this node's stages to other nodes. */
bool checkpoint_drain_is_wanted(const struct checkpoint *c);

/* One checkpoint can move only a limited number of stages, so a draining node moves them in
 * batches, in the order of their names. Call this when a checkpoint for the current batch is
 * committed. It loads the next batch, and returns false if no stage is left. */
bool checkpoint_drain_next_batch(struct checkpoint *c, const struct control_announcement *commit);
void checkpoint_drain_ended(struct checkpoint *c, bool is_committed);
void checkpoint_drain_tick(struct checkpoint *c, uint64_t now_us);

/* These implement checkpoint_request, checkpoint_cancel_request and checkpoint_drain. */
void checkpoint_requests_add(struct checkpoint *c, uint64_t now_us, uint32_t client);
void checkpoint_requests_cancel(struct checkpoint *c, uint32_t client);
void checkpoint_drain_begin(struct checkpoint *c, uint64_t now_us);

/* Notes another member's request for a checkpoint. */
void checkpoint_requests_on_member(
        struct checkpoint *c, struct checkpoint_peer *peer, const struct control_request *request);

/* --- new sinks --- */

/* Checkpoints that the leader starts by itself, to give new sinks their share of the keys. */

/* Returns when the next checkpoint for new sinks is due, or UINT64_MAX. */
uint64_t checkpoint_rotation_due(const struct checkpoint *c);

/* Returns the time that members get for their part. `usual_ms` is the time in an ordinary
 * checkpoint. */
uint64_t checkpoint_rotation_left_ms(const struct checkpoint *c, uint64_t usual_ms);

/* Schedules the next attempt after an attempt has ended or could not begin. */
void checkpoint_rotation_ended(struct checkpoint *c, uint64_t now_us, bool is_committed);

/* Implements checkpoint_rotate_soon. */
void checkpoint_rotation_schedule(struct checkpoint *c, uint64_t now_us, uint64_t due);
