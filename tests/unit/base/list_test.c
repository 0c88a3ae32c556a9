#include "base/list.h"
#include "tests/cmocka.h"

struct item {
    int digit;
    struct item *next;
};

/* Returns the items' digits, in order, as one decimal number. */
static int digits(const struct item *list)
{
    int number = 0;

    for (const struct item *item = list; item != NULL; item = item->next) {
        number = 10 * number + item->digit;
    }
    return number;
}

static void append(struct item **list, struct item *item)
{
    LIST_APPEND(item, list, item, next);
}

TEST(list_keeps_its_order_when_any_item_is_removed_and_appended_again)
{
    static const int without[] = {23, 13, 12};

    for (int i = 0; i < 3; i++) {
        struct item items[] = {{.digit = 1}, {.digit = 2}, {.digit = 3}};
        struct item *list = NULL;

        for (int j = 0; j < 3; j++) {
            append(&list, &items[j]);
        }
        assert_int_equal(digits(list), 123);
        LIST_UNLINK(item, &list, &items[i], next);
        assert_int_equal(digits(list), without[i]);
        append(&list, &items[i]);
        assert_int_equal(digits(list), 10 * without[i] + items[i].digit);
    }
}

TEST(list_is_empty_after_its_only_item_is_removed)
{
    struct item only = {.digit = 1};
    struct item *list = &only;

    LIST_UNLINK(item, &list, &only, next);
    assert_null(list);
}
