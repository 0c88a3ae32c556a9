/* The type BatchFile, and the functions on the contents of a batch. */
#pragma once

#include "clients/python/native/binding_posix.h"

int native_add_batch_file(PyObject *module);
