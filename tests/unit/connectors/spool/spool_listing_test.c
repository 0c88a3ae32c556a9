#include "base/macros.h"
#include "connectors/spool/spool_listing_posix.h"
#include "tests/cmocka.h"

TEST(leases_are_trusted_only_on_file_systems_that_are_known_to_be_local)
{
    /* FUSE, the shared folders of Docker Desktop and VirtualBox, GPFS, and two unknown types. */
    static const uint32_t others[] = {0x65735546, 0x6A656A63, 0x786F4256, 0x47504653, 0, 12345};

    assert_int_equal(spool_listing_leases_of(0xEF53), SPOOL_LEASES_COMPLETE);
    assert_int_equal(spool_listing_leases_of(0x6969), SPOOL_LEASES_USELESS);
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        assert_int_equal(spool_listing_leases_of(others[i]), SPOOL_LEASES_PARTIAL);
    }
}
