/* A Python interpreter that can load an extension with sanitizers (see with-python). */
#define _POSIX_C_SOURCE 200809L
#include <stdlib.h>

#ifndef REPORTS
#define REPORTS "stderr"
#endif

int Py_BytesMain(int argc, char **argv);

const char *__asan_default_options(void);
const char *__ubsan_default_options(void);

/* Python does not free its own objects at exit. The quarantine is small, because some tests check
 * that memory stays level. */
const char *__asan_default_options(void)
{
    return "detect_leaks=0:quarantine_size_mb=2:allocator_may_return_null=1:log_path='" REPORTS "'";
}

const char *__ubsan_default_options(void)
{
    return "print_stacktrace=1:log_path='" REPORTS "'";
}

int main(int argc, char **argv)
{
    /* Python's own allocator would hide the bounds and lifetimes of small objects. */
    (void)setenv("PYTHONMALLOC", "malloc", 1);
    return Py_BytesMain(argc, argv);
}
