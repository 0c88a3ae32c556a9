#include "node/core/version.h"

const char *version_text(void)
{
    return WEFT_VERSION;
}
