/* JSON field lookup in the objects that a node returns. */
#pragma once

#include "base/bytes.h"

/* Returns the JSON text of a field's value, which is empty if there is no such field. */
struct bytes fields_find(struct bytes object, const char *name);

/* Reads a field whose value is a string of digits, which is how ids and epochs are written. Returns
 * false for any other value. */
bool fields_digits(struct bytes object, const char *name, uint64_t *number);
