/* Reasons for closing a connection.
 *
 * Between Weft nodes the text of Close begins with a stable word and a colon,
 * followed by a message for people (docs/wire.md, "Greeting between Weft nodes").
 * The word tells the connecting node whether to read the peer's address again, to
 * retry later, or to stop until the facts about the peer change. */
#pragma once

#include "base/bytes.h"

enum shuffle_reason {
    SHUFFLE_REASON_NONE, /* the peer closed without a reason */
    SHUFFLE_REASON_CLUSTER,
    SHUFFLE_REASON_GENERATION,
    SHUFFLE_REASON_ID,
    SHUFFLE_REASON_HASH,
    SHUFFLE_REASON_VNODES,
    SHUFFLE_REASON_VERSION,
    SHUFFLE_REASON_SUPERSEDED,
    SHUFFLE_REASON_BUSY,
    SHUFFLE_REASON_PROTOCOL,
    SHUFFLE_REASON_LEAVING,
    SHUFFLE_REASON_OTHER, /* a Close with an unknown word */
    SHUFFLE_REASON_LOST, /* a system error or a timeout */
    SHUFFLE_REASON_COUNT,
};

enum shuffle_advice {
    SHUFFLE_ADVICE_WAIT, /* the address is right: retry later */
    SHUFFLE_ADVICE_RESOLVE, /* another node has this address: read shuffle:addr again */
    SHUFFLE_ADVICE_STOP, /* do not retry until the facts about the peer change */
};

/* Returns the stable word for a reason. NONE, OTHER and LOST have names that are only used
 * locally. */
const char *shuffle_reason_word(enum shuffle_reason reason);

/* Parses the text of a Close; the colon may be missing. */
enum shuffle_reason shuffle_reason_parse(struct bytes text);

enum shuffle_advice shuffle_reason_advice(enum shuffle_reason reason);
