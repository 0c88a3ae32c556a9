/* Version of the program. */
#pragma once

/* Returns the release number, such as "0.4.0". */
const char *version_text(void);
