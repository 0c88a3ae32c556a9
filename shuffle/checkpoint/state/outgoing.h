/* Actions, outgoing records, and the highest known epoch. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

void checkpoint_emit(struct checkpoint *c, struct checkpoint_action action);
void checkpoint_log(struct checkpoint *c, bool is_warning, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* These encode a record into `c->text`. The record must fit. */
void checkpoint_encode_announcement(
        struct checkpoint *c, const struct control_announcement *announcement);
void checkpoint_encode_ack(struct checkpoint *c, const struct control_ack *ack);

/* Sends a CONTROL frame. */
void checkpoint_send(
        struct checkpoint *c, uint64_t peer, enum shuffle_control_kind kind, const char *text);
void checkpoint_send_request(
        struct checkpoint *c, uint64_t peer, const struct control_request *request);
void checkpoint_send_all(struct checkpoint *c, const struct control_request *request);

/* Publishes `c->text`, and sends it to the members of our attempt and to the nodes that
 * requested it. */
void checkpoint_announce(struct checkpoint *c);

/* Frees `*copy`, and replaces it with a copy of `text`. */
void checkpoint_copy_text(char **copy, const char *text);
void checkpoint_keep_record(struct checkpoint_record *record, const char *text,
        const struct control_announcement *announcement);

/* Raises the highest known epoch to `epoch`, or returns false if that is invalid (see
 * checkpoint.h). If `may_raise_partly` is set, an invalid epoch still raises the highest known
 * epoch to the highest valid value. */
bool checkpoint_note_epoch(
        struct checkpoint *c, uint64_t epoch, uint64_t from, bool may_raise_partly);

void checkpoint_raise_watermark(struct checkpoint *c, const struct control_watermark *watermark);

/* Returns the attempt's entry in the history, or NULL. */
struct checkpoint_entry *checkpoint_entry_of(
        struct checkpoint *c, const struct control_announcement *attempt);
