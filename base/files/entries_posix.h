/* Listing a directory that is open as a file descriptor. */
#pragma once

#include <dirent.h>

/* Opens a directory stream that starts at the first entry. The caller closes it with closedir,
 * which leaves `directory` open. Returns NULL and sets errno on failure. */
DIR *entries_open(int directory);
