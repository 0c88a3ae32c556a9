/* Base64 as in RFC 4648, with padding, for binary values in JSON. */
#pragma once

#include "base/writer.h"

/* Appends the encoded bytes. The writer fails if they do not fit. */
void base64_encode(struct writer *w, struct bytes bytes);

/* Appends the decoded bytes. Returns false if the text is malformed or does not fit. */
bool base64_decode(struct writer *w, struct bytes text);
