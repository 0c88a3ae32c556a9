/* The functions of the module that read the keys of records. _native.pyi describes them. */
#pragma once

#include "clients/python/native/binding_posix.h"

/* Adds those functions to the module. Returns 0, or -1 with an exception. */
int native_add_key_functions(PyObject *module);
