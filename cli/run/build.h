/* Build information: the commit and the libraries. Only the program contains it, so that a
 * new commit relinks no test. */
#pragma once

enum {
    BUILD_LIBRARIES_BYTES = 512,
};

/* Returns the Git commit that was built, such as "1a2b3c4d5e6f", or "unknown". The suffix "-dirty"
 * means that the sources had uncommitted changes. */
const char *build_commit(void);

/* Lists the loaded libraries, one per line, as in "libuv 1.44.2\n…". inih cannot report its
 * version, so the version that Weft was built with is listed. */
const char *build_libraries(char text[static BUILD_LIBRARIES_BYTES]);
