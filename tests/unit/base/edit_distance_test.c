#include "base/edit_distance.h"
#include "base/macros.h"
#include "tests/cmocka.h"

struct row {
    const char *a;
    const char *b;
    size_t distance;
};

TEST(distance_is_the_number_of_edits)
{
    static const struct row rows[] = {{"", "", 0}, {"", "weft", 4}, {"weft", "weft", 0},
            {"weft", "left", 1}, {"weft", "wft", 1}, {"weft", "wefts", 1}, {"weft", "ewft", 1},
            {"ab", "bca", 3}, {"kitten", "sitting", 3}, {"flaw", "lawn", 2}, {"abc", "xyz", 3},
            {"Weft", "weft", 0}, {"max-value", "max_value", 0}};

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        print_message("%s, %s\n", rows[i].a, rows[i].b);
        assert_int_equal(edit_distance(rows[i].a, rows[i].b), rows[i].distance);
        assert_int_equal(edit_distance(rows[i].b, rows[i].a), rows[i].distance);
    }
}

TEST(the_nearest_name_is_suggested_if_unique)
{
    static const char *const names[] = {
            "get", "set", "members", "reconnect_min", "reconnect_max", "to"};
    static const struct {
        const char *word, *meant;
    } rows[] = {{"gte", "get"}, {"et", NULL}, {"put", NULL}, {"SET", "set"}, {"memebrs", "members"},
            {"mem", "members"}, {"me", NULL}, {"membrz", "members"}, {"numbers", "members"},
            {"cucumbers", NULL}, {"reconnect_man", NULL}, {"reconnect_mn", "reconnect_min"},
            {"reconnect", NULL}, {"ot", NULL}, {"", NULL}};

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        const char *nearest = edit_nearest(rows[i].word, names, COUNT_OF(names));

        print_message("%s\n", rows[i].word);
        if (rows[i].meant == NULL) {
            assert_null(nearest);
        } else {
            assert_non_null(nearest);
            assert_string_equal(nearest, rows[i].meant);
        }
    }
}

TEST(long_names_are_compared_by_their_first_part)
{
    char a[200];
    char b[200];

    memset(a, 'x', sizeof(a));
    memset(b, 'x', sizeof(b));
    a[sizeof(a) - 1] = '\0';
    b[sizeof(b) - 1] = '\0';
    b[EDIT_WORD_BYTES] = 'y';
    assert_int_equal(edit_distance(a, b), 0);
    b[EDIT_WORD_BYTES - 1] = 'y';
    assert_int_equal(edit_distance(a, b), 1);
    assert_int_equal(edit_distance(a, ""), EDIT_WORD_BYTES);
}
