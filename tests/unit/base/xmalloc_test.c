#include "base/xmalloc.h"

#include <stdlib.h>

#include "tests/cmocka.h"

TEST(xmalloc_of_zero_bytes_succeeds)
{
    void *blocks[] = {
            xmalloc(0), xcalloc(0, 8), xrealloc(xmalloc(8), 0), xreallocarray(NULL, 8, 0)};

    for (size_t i = 0; i < 4; i++) {
        assert_non_null(blocks[i]);
        free(blocks[i]);
    }
}
