/* Parses any text as an address. An accepted one is formatted and parsed again,
 * with the same result. */
#include "base/addr.h"
#include "tests/fuzz/expand.h"

static void try_address(struct bytes input)
{
    char written[ADDR_TEXT_BYTES];
    struct addr addr;
    struct addr again;

    if (addr_parse(input, &addr) || addr_parse_host(input, &addr)) {
        (void)addr_format(&addr, written);
        assert(addr_parse(bytes_text(written), &again));
        assert(addr_equal(&addr, &again));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return fuzz_run_expanded(try_address, bytes_of(data, size), FUZZ_EXPANDED_MAX);
}
