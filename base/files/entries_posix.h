/* The entries of an open directory. */
#pragma once

#include <dirent.h>

/* Lists `directory` from the first entry on, and leaves it open. Close the list with
 * closedir. NULL: errno says why. */
DIR *entries_open(int directory);
