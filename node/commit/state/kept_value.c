#include "node/commit/state/kept_value.h"

#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

bool commit_kept_value_parse(struct commit_value *value, struct bytes text)
{
    struct control_memory memory;
    struct epoch_message msg;
    char *copy;

    control_memory_init(&memory);
    if (text.size == 0 || !epoch_message_read(&memory, text, &msg) || msg.kind != EPOCH_ACCEPT) {
        control_memory_close(&memory);
        return false;
    }
    copy = memcpy(xmalloc(text.size + 1), text.data, text.size);
    copy[text.size] = '\0';
    commit_kept_value_clear(value);
    *value = (struct commit_value){.decoded = msg.accept, .text = copy, .memory = memory};
    return true;
}

/* Encoding and decoding the proposal both copies its lists and applies the receivers' checks. */
bool commit_kept_value_set(
        struct commit *c, struct commit_value *value, const struct epoch_value *proposal)
{
    const struct epoch_message accept = {EPOCH_ACCEPT, .accept = *proposal};

    return epoch_message_write(&accept, c->text, COMMIT_TEXT_BYTES) == 0 &&
           commit_kept_value_parse(value, bytes_text(c->text));
}

void commit_kept_value_clear(struct commit_value *value)
{
    free(value->text);
    control_memory_close(&value->memory);
    *value = (struct commit_value){.text = NULL};
}
