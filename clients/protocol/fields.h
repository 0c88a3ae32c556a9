/* Fields of the objects that a node answers with. */
#pragma once

#include "base/bytes.h"

/* The value of a field, as its piece of the JSON; empty if there is none. */
struct bytes fields_find(struct bytes object, const char *name);

/* Reads a string of digits, as ids and epochs are written. False if it is anything else. */
bool fields_digits(struct bytes object, const char *name, uint64_t *number);
