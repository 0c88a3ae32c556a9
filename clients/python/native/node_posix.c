#include "clients/python/native/binding_posix.h"

int native_add_node(PyObject *module)
{
    (void)module;
    return 0;
}
