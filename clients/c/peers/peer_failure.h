/* The failure codes of a peer's handle. */
#pragma once

/* Functions in this folder return an enum weft_result, with these codes in place of WEFT_ERROR. */
enum peer_failure {
    PEER_ABSENT = -1,
    PEER_INVALID = -2,
    PEER_NODE_DOWN = -3,
    PEER_LOSS = -4,
    PEER_NO_MEMORY = -5,
    PEER_INTERRUPTED = -6,
};

#define PEER_NO_MEMORY_TEXT "out of memory"
