#include "conf/text.h"

#include "base/macros.h"
#include "base/prng.h"
#include "tests/cmocka.h"

struct number {
    const char *text;
    uint64_t value;
};

TEST(durations_and_sizes_are_read_in_their_units)
{
    static const struct number durations[] = {{"0", 0}, {"0ms", 0}, {"250ms", 250}, {"5s", 5000},
            {"10m", 600000}, {"1h", 3600000}, {"18446744073709551615ms", UINT64_MAX}};
    static const struct number sizes[] = {{"0", 0}, {"17", 17}, {"64KiB", 65536}, {"1MiB", 1048576},
            {"3GiB", 3221225472}, {"2TiB", 2199023255552}, {"18446744073709551615", UINT64_MAX}};
    uint64_t value;

    for (size_t i = 0; i < COUNT_OF(durations); i++) {
        print_message("%s\n", durations[i].text);
        assert_true(conf_text_to_duration(bytes_text(durations[i].text), &value));
        assert_int_equal(value, durations[i].value);
    }
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        print_message("%s\n", sizes[i].text);
        assert_true(conf_text_to_size(bytes_text(sizes[i].text), &value));
        assert_int_equal(value, sizes[i].value);
    }
}

TEST(usual_spellings_of_units_are_read)
{
    static const struct number durations[] = {{"500 ms", 500}, {"500MS", 500}, {"0.5s", 500},
            {".5s", 500}, {"0.25 sec", 250}, {"1.5min", 90000}, {"1m30s", 90000},
            {"1h 30m", 5400000}, {"2 hours", 7200000}, {"7d", 604800000}, {"1 week", 604800000},
            {"5\xc2\xa0s", 5000}, {"0.9999999s", 1000}};
    static const struct number sizes[] = {{"16K", 16384}, {"16 KiB", 16384}, {"16kib", 16384},
            {"16Ki", 16384}, {"1.5GiB", 1610612736}, {"64m", 67108864}, {"2T", 2199023255552},
            {"17 bytes", 17}, {"17B", 17}};
    uint64_t value;

    for (size_t i = 0; i < COUNT_OF(durations); i++) {
        print_message("%s\n", durations[i].text);
        assert_true(conf_text_to_duration(bytes_text(durations[i].text), &value));
        assert_int_equal(value, durations[i].value);
    }
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        print_message("%s\n", sizes[i].text);
        assert_true(conf_text_to_size(bytes_text(sizes[i].text), &value));
        assert_int_equal(value, sizes[i].value);
    }
}

TEST(an_invalid_duration_is_rejected)
{
    static const char *const texts[] = {"", "5", "s", "ms", " 5s", "-5s", "+5s", "05s", "0x5s",
            "5ms5", "5s5s", "30s1m", "1h30", "5.s", ".s", "1,5s", "1e3s", "5 ells", "5s and",
            "0.0001s", "0.0000000000000000001s", "1.2.3s", "5 m s", "18446744073709551616ms",
            "18446744073709551615s", "5124095576030432h"};
    uint64_t value;

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        print_message("\"%s\"\n", texts[i]);
        assert_false(conf_text_to_duration(bytes_text(texts[i]), &value));
    }
}

TEST(an_invalid_size_is_rejected)
{
    static const char *const texts[] = {"", "KiB", "1KB", "64 mb", "-1", "01", "1KiB 1", "1 K iB",
            "1,5KiB", "0.1", "18446744073709551616", "16777216TiB", "18014398509481984KiB"};
    uint64_t value;

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        print_message("\"%s\"\n", texts[i]);
        assert_false(conf_text_to_size(bytes_text(texts[i]), &value));
    }
}

TEST(ratios_are_plain_decimals)
{
    static const char *const wrong[] = {"", ".", ".5", "5.", "-1", "+1", "1e3", "0x8", "inf", "nan",
            "1.2.3", "1,5", " 1", "1 ", "11111111111111111111111111111111"};
    double ratio;

    assert_true(conf_text_to_ratio(bytes_text("8"), &ratio));
    assert_true(ratio == 8.0);
    assert_true(conf_text_to_ratio(bytes_text("8.25"), &ratio));
    assert_true(ratio == 8.25);
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("\"%s\"\n", wrong[i]);
        assert_false(conf_text_to_ratio(bytes_text(wrong[i]), &ratio));
    }
}

TEST(the_largest_whole_unit_is_written)
{
    char text[CONF_TEXT_BYTES];

    assert_string_equal(conf_text_duration(0, text), "0ms");
    assert_string_equal(conf_text_duration(999, text), "999ms");
    assert_string_equal(conf_text_duration(90000, text), "90s");
    assert_string_equal(conf_text_duration(900000, text), "15m");
    assert_string_equal(conf_text_duration(7200000, text), "2h");
    assert_string_equal(conf_text_size(0, text), "0");
    assert_string_equal(conf_text_size(1025, text), "1025");
    assert_string_equal(conf_text_size(8192, text), "8KiB");
    assert_string_equal(conf_text_size(UINT64_C(1) << 30, text), "1GiB");
    assert_string_equal(conf_text_ratio(8, text), "8.0");
    assert_string_equal(conf_text_ratio(0.1, text), "0.1");
}

TEST(a_size_in_kilobytes_has_two_meanings)
{
    uint64_t binary;
    uint64_t decimal;

    assert_true(conf_text_to_both_sizes(bytes_text("64KB"), &binary, &decimal));
    assert_int_equal(binary, 65536);
    assert_int_equal(decimal, 64000);
    assert_true(conf_text_to_both_sizes(bytes_text("1.5 gb"), &binary, &decimal));
    assert_int_equal(binary, 1610612736);
    assert_int_equal(decimal, 1500000000);
    assert_false(conf_text_to_both_sizes(bytes_text("64KiB"), &binary, &decimal));
    assert_false(conf_text_to_both_sizes(bytes_text("18446744073709551615KB"), &binary, &decimal));
}

/* A number of any magnitude, and any number of units of each kind. */
static uint64_t any_number(struct prng *p)
{
    static const uint64_t factors[] = {1, 1000, 60000, 3600000, 1024, 1048576};
    uint64_t factor = factors[prng_below(p, 6)];

    return (prng_u64(p) >> prng_below(p, 64)) / factor * factor;
}

TEST(a_bare_number_gets_the_smallest_unit_that_fits)
{
    char written[CONF_TEXT_BYTES];

    assert_true(conf_text_add_unit(bytes_text("500"), 50, 60000, written));
    assert_string_equal(written, "500ms");
    assert_true(conf_text_add_unit(bytes_text("5"), 50, 60000, written));
    assert_string_equal(written, "5s");
    assert_false(conf_text_add_unit(bytes_text("70000"), 50, 60000, written));
    assert_false(conf_text_add_unit(bytes_text("5s"), 50, 60000, written));
}

TEST(formatted_numbers_parse_to_the_same_value)
{
    struct prng p;
    char text[CONF_TEXT_BYTES];

    prng_init(&p, 7741);
    for (int i = 0; i < 10000; i++) {
        uint64_t number = any_number(&p);
        uint64_t value;
        double ratio = (double)prng_below(&p, 100000) / 1000.0;
        double again;

        (void)conf_text_duration(number, text);
        assert_true(conf_text_to_duration(bytes_text(text), &value));
        assert_int_equal(value, number);
        (void)conf_text_size(number, text);
        assert_true(conf_text_to_size(bytes_text(text), &value));
        assert_int_equal(value, number);
        (void)conf_text_ratio(ratio, text);
        assert_true(conf_text_to_ratio(bytes_text(text), &again));
        assert_true(again == ratio);
    }
}
