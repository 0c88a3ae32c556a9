/* Finds the file that the kernel needs to start a program: the interpreter in the #! line of a
 * script, or the dynamic loader in the PT_INTERP header of an ELF executable. */
#pragma once

#include <limits.h>

enum interpreter_kind {
    INTERPRETER_UNKNOWN, /* The program needs none, cannot be read, or has another format. */
    INTERPRETER_OF_SCRIPT,
    INTERPRETER_LOADER,
};

/* Stores the file's name in `path`, unless the result is INTERPRETER_UNKNOWN. */
enum interpreter_kind interpreter_find(const char *program, char path[static PATH_MAX]);
