#include "clients/python/native/binding_posix.h"

int native_add_storage(PyObject *module)
{
    (void)module;
    return 0;
}
