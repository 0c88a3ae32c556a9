/* JSON field lookup in requests and answers, without json-c. */
#pragma once

#include "base/bytes.h"

/* Returns the JSON text of a field's value, which is empty if there is no such field. Of several
 * fields with one name, it returns the last, as json-c does. */
struct bytes fields_find(struct bytes object, const char *name);

/* Reads a field whose value is a string of digits, which is how ids and epochs are written. Returns
 * false for any other value. */
bool fields_digits(struct bytes object, const char *name, uint64_t *number);
