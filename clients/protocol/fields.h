/* JSON field lookup in the objects that a node returns. */
#pragma once

#include "base/bytes.h"

/* Returns the JSON text of a field's value, which is empty if there is no such field. */
struct bytes fields_find(struct bytes object, const char *name);

/* Reads a string of digits, as ids and epochs are written. False if it is anything else. */
bool fields_digits(struct bytes object, const char *name, uint64_t *number);
