/* Renames that do not destroy an existing file. */
#pragma once

#include <stdbool.h>

/* Like renameat, but fails with EEXIST if `to` exists. Returns false and sets errno on failure.
 * On file systems without RENAME_NOREPLACE, such as NFS, the check and the rename are separate
 * steps, so the caller must be the only process that creates `to`. */
bool rename_exclusive(int from_directory, const char *from, int to_directory, const char *to);
