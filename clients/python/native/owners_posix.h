/* The functions of the module that find the owners of keys. _native.pyi describes them. */
#pragma once

#include "clients/python/native/binding_posix.h"

/* Adds those functions to the module. Returns 0, or -1 with an exception. */
int owners_add_functions(PyObject *module);
