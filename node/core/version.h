/* Version of the program. */
#pragma once

/* The project's version in CMakeLists.txt: "0.2.0". */
const char *version_text(void);
