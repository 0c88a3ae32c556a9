#include "clients/python/native/binding_posix.h"

int native_add_sink(PyObject *module)
{
    (void)module;
    return 0;
}
