/* Backward compatibility: the words that releases 0.1 to 0.4 use in place of reason codes.
 *
 * These legacy releases have no codes (shuffle/wire/reason.h). Their clients and nodes decide by
 * searching a sentence for certain words, which has two consequences:
 *
 * - The sentences that we send must keep those words. They are defined here, and must never change.
 *   The rest of each sentence may be reworded.
 * - A sentence from such a release arrives without a code, so we must derive the code from its
 *   words. This is the only file that does so. Call it only if the peer has sent no code.
 *
 * The words for a full disk, for the limit of a sink and for other columns are also part of the
 * current protocol: nodes of every release search for them.
 *
 * The Python client has its own counterpart, _protocol/legacy_texts.py. */
#pragma once

#include "shuffle/wire/reason.h"

/* A legacy sink stops retrying if a refusal contains one of these. Only the refusals for which
 * shuffle_reason_is_permanent is true may contain them. */
#define SHUFFLE_LEGACY_FORGET_STAGE "weft forget stage"
#define SHUFFLE_LEGACY_WITHOUT_PARTITION "without --partition"

/* A legacy Python source attaches again with another format if a refusal contains these words. */
#define SHUFFLE_LEGACY_OTHER_FORMAT "takes records of another format"

/* A legacy `weft send` suggests starting a sink if its reason for waiting contains the first
 * words and not the second. */
#define SHUFFLE_LEGACY_NO_SINK "no node has one"
#define SHUFFLE_LEGACY_CANNOT_STORE "cannot store records"

/* A node reports a full disk if the disk error of a sink contains these words. */
#define SHUFFLE_LEGACY_DISK_FULL "is full"

/* The status of a sink contains these words while it is detached at the limit of its size. */
#define SHUFFLE_LEGACY_AT_LIMIT "have reached the limit of"

/* Begins the text of a FAIL with which a sink's node stops a source because of its CSV header. A
 * legacy node would reject a FAIL with a new code as malformed. */
#define SHUFFLE_LEGACY_COLUMNS "columns:"

/* Returns the code of a refusal, as far as any client decides by it, or SHUFFLE_REASON_UNKNOWN. */
enum shuffle_reason_code shuffle_legacy_refusal(struct bytes text);

/* True if a refusal calls the source's name invalid. That is how releases 0.3 to 0.7 answer a direct
 * source, whose node they take for a name. Their code does not tell which field is invalid. */
bool shuffle_legacy_is_invalid_name(struct bytes text);

/* Returns the code of a wait, and the first node that the text names. An empty text, which occurs
 * among the stages that a cut skips, means SHUFFLE_WAIT_RESTING. */
struct shuffle_wire_reason shuffle_legacy_wait(struct bytes text);

/* True if the disk error in a sink's report says that the disk is full. */
bool shuffle_legacy_is_disk_full(struct bytes error);

/* True if the status of a sink says that its directory or its tables have reached their limit. */
bool shuffle_legacy_is_at_limit(struct bytes status);

/* If the text of a FAIL begins with SHUFFLE_LEGACY_COLUMNS, removes that and returns true. */
bool shuffle_legacy_strip_columns(struct bytes *text);
