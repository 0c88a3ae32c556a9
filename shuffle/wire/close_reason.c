#include "shuffle/wire/close_reason.h"

#include <assert.h>

static const struct {
    const char *word;
    enum shuffle_advice advice;
} reasons[SHUFFLE_CLOSE_COUNT] = {
        [SHUFFLE_CLOSE_NONE] = {"ended", SHUFFLE_ADVICE_WAIT},
        [SHUFFLE_CLOSE_CLUSTER] = {"cluster", SHUFFLE_ADVICE_STOP},
        [SHUFFLE_CLOSE_GENERATION] = {"generation", SHUFFLE_ADVICE_RESOLVE},
        [SHUFFLE_CLOSE_ID] = {"id", SHUFFLE_ADVICE_RESOLVE},
        [SHUFFLE_CLOSE_HASH] = {"hash", SHUFFLE_ADVICE_STOP},
        [SHUFFLE_CLOSE_VNODES] = {"vnodes", SHUFFLE_ADVICE_STOP},
        [SHUFFLE_CLOSE_VERSION] = {"version", SHUFFLE_ADVICE_STOP},
        [SHUFFLE_CLOSE_SUPERSEDED] = {"superseded", SHUFFLE_ADVICE_WAIT},
        [SHUFFLE_CLOSE_BUSY] = {"busy", SHUFFLE_ADVICE_WAIT},
        [SHUFFLE_CLOSE_PROTOCOL] = {"protocol", SHUFFLE_ADVICE_STOP},
        [SHUFFLE_CLOSE_LEAVING] = {"leaving", SHUFFLE_ADVICE_WAIT},
        [SHUFFLE_CLOSE_INTRODUCED] = {"introduced", SHUFFLE_ADVICE_WAIT},
        [SHUFFLE_CLOSE_OTHER] = {"other", SHUFFLE_ADVICE_WAIT},
        [SHUFFLE_CLOSE_LOST] = {"lost", SHUFFLE_ADVICE_WAIT},
};

const char *shuffle_close_reason_word(enum shuffle_close_reason reason)
{
    assert(reason < SHUFFLE_CLOSE_COUNT);
    return reasons[reason].word;
}

enum shuffle_close_reason shuffle_close_reason_parse(struct bytes text)
{
    struct bytes word = bytes_take_field(&text, ':');

    for (int i = SHUFFLE_CLOSE_CLUSTER; i < SHUFFLE_CLOSE_OTHER; i++) {
        if (bytes_equal_text(word, reasons[i].word)) {
            return (enum shuffle_close_reason)i;
        }
    }
    return SHUFFLE_CLOSE_OTHER;
}

enum shuffle_advice shuffle_close_reason_advice(enum shuffle_close_reason reason)
{
    assert(reason < SHUFFLE_CLOSE_COUNT);
    return reasons[reason].advice;
}
