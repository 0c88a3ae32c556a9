/* Reasons for closing a connection.
 *
 * Between Weft nodes the text of Close begins with a stable word and a colon,
 * followed by a message for people (docs/internals/transport.md, "Greeting between Weft nodes").
 * The word tells the connecting node whether to read the remote's address again, to
 * retry later, or to stop until the facts about the remote change. */
#pragma once

#include "base/bytes.h"

enum shuffle_close_reason {
    SHUFFLE_CLOSE_NONE, /* the remote closed without a reason */
    SHUFFLE_CLOSE_CLUSTER,
    SHUFFLE_CLOSE_GENERATION,
    SHUFFLE_CLOSE_ID,
    SHUFFLE_CLOSE_HASH,
    SHUFFLE_CLOSE_VNODES,
    SHUFFLE_CLOSE_VERSION,
    SHUFFLE_CLOSE_SUPERSEDED,
    SHUFFLE_CLOSE_BUSY,
    SHUFFLE_CLOSE_PROTOCOL,
    SHUFFLE_CLOSE_LEAVING,
    SHUFFLE_CLOSE_INTRODUCED,
    SHUFFLE_CLOSE_OTHER, /* a Close with an unknown word */
    SHUFFLE_CLOSE_LOST, /* a system error or a timeout */
    SHUFFLE_CLOSE_COUNT,
};

enum shuffle_advice {
    SHUFFLE_ADVICE_WAIT, /* the address is right: retry later */
    SHUFFLE_ADVICE_RESOLVE, /* another node has this address: read shuffle:addr again */
    SHUFFLE_ADVICE_STOP, /* do not retry until the facts about the remote change */
};

/* Returns the stable word for a reason. NONE, OTHER and LOST have names that are only used
 * locally. */
const char *shuffle_close_reason_word(enum shuffle_close_reason reason);

/* Parses the text of a Close; the colon may be missing. */
enum shuffle_close_reason shuffle_close_reason_parse(struct bytes text);

enum shuffle_advice shuffle_close_reason_advice(enum shuffle_close_reason reason);
