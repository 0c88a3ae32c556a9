/* docs/internals/counters.md contains every counter. */
#include "base/macros.h"
#include "gossip/wire/counters.h"
#include "shuffle/wire/drop_counters.h"
#include "tests/cmocka.h"

struct manual {
    char text[64 << 10];
};

/* Tests run in the root of the repository. */
static void read_page(struct manual *manual, const char *path)
{
    FILE *file = fopen(path, "rb");
    size_t size;

    assert_non_null(file);
    size = fread(manual->text, 1, sizeof(manual->text) - 1, file);
    assert_int_equal(fclose(file), 0);
    manual->text[size] = '\0';
}

static void expect(
        const struct manual *manual, const char *start, const char *name, const char *end)
{
    char wanted[128];

    (void)snprintf(wanted, sizeof(wanted), "%s%s%s", start, name, end);
    print_message("%s\n", name);
    assert_contains(manual->text, wanted);
}

TEST(every_counter_is_in_the_manual)
{
    static const char *const others[] = {
            "truncated", "udp_receive", "udp_refused", "udp_send", "udp_full", "accept"};
    static struct manual counters;

    read_page(&counters, "docs/internals/counters.md");
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        expect(&counters, "\n- `", others[i], "`: ");
    }
    for (int why = GOSSIP_DROP_NONE + 1; why < GOSSIP_DROP_COUNT; why++) {
        expect(&counters, "\n- `", gossip_drop_name((enum gossip_drop)why), "`: ");
    }
    for (int why = 0; why < GOSSIP_REFUSED_COUNT; why++) {
        expect(&counters, "\n- `", gossip_refusal_name((enum gossip_refusal)why), "`: ");
    }
    for (int why = 0; why < SHUFFLE_DROP_COUNT; why++) {
        expect(&counters, "\n- `", shuffle_drop_name((enum shuffle_drop)why), "`: ");
    }
}
