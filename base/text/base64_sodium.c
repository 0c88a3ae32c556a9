#include "base/text/base64.h"

#include <sodium.h>

void base64_encode(struct writer *w, struct bytes bytes)
{
    /* This size includes a final NUL, which the writer does not keep. */
    size_t size = sodium_base64_encoded_len(bytes.size, sodium_base64_VARIANT_ORIGINAL);

    if (w->failed || size > w->capacity - w->size) {
        w->failed = true;
        return;
    }
    (void)sodium_bin2base64((char *)w->data + w->size, size, bytes.data, bytes.size,
            sodium_base64_VARIANT_ORIGINAL);
    w->size += size - 1;
}

bool base64_decode(struct writer *w, struct bytes text)
{
    size_t size = 0;

    if (w->failed ||
            sodium_base642bin(w->data + w->size, w->capacity - w->size, (const char *)text.data,
                    text.size, NULL, &size, NULL, sodium_base64_VARIANT_ORIGINAL) != 0) {
        return false;
    }
    w->size += size;
    return true;
}
