/* A received record that the C library has given to the program, as a read-only buffer. */
#pragma once

#include "clients/python/native/binding_posix.h"

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables): Python takes no const one. */
extern PyType_Spec kept_spec;

/* Keeps a record of the latest receive, in a new instance of the type that `kept_spec` describes.
 * Returns NULL with an exception if memory has run out. This runs no Python code. */
PyObject *kept_new(PyObject *type, struct weft_peers *peers, struct weft_record record);

bool kept_is_instance(PyObject *object);
