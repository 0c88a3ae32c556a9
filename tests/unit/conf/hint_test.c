#include "conf/table.h"

#include "tests/unit/typos.h"

TEST(a_mistyped_key_is_never_hinted_at_another)
{
    size_t hints = 0;
    size_t all = 0;

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        const struct conf_setting *setting = &conf_table[i];
        char meant[TYPO_BYTES];
        char typed[TYPO_BYTES];
        char hint[CONF_HINT_BYTES];

        (void)snprintf(meant, sizeof(meant), "%s.%s", setting->section, setting->key);
        for (size_t n = 0; typo_make(setting->key, n, typed); n += 5) {
            if (conf_find(setting->section, typed) == NULL) {
                hints +=
                        typo_expect(conf_hint_setting(setting->section, typed, hint), typed, meant);
                all++;
            }
        }
    }
    print_message("%zu of %zu have a hint\n", hints, all);
    assert_true(hints > all * 9 / 10);
}

TEST(a_mistyped_section_is_never_hinted_at_another)
{
    size_t hints = 0;

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        char meant[TYPO_BYTES];
        char typed[TYPO_BYTES];
        char hint[CONF_HINT_BYTES];

        if (i > 0 && strcmp(conf_table[i].section, conf_table[i - 1].section) == 0) {
            continue;
        }
        (void)snprintf(meant, sizeof(meant), "[%s]", conf_table[i].section);
        for (size_t n = 0; typo_make(conf_table[i].section, n, typed); n++) {
            if (conf_find(typed, NULL) == NULL) {
                hints += typo_expect(conf_hint_section(typed, hint), typed, meant);
            }
        }
    }
    assert_true(hints > 0);
}

TEST(a_mistyped_variable_is_never_hinted_at_another)
{
    size_t hints = 0;

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        char meant[CONF_VARIABLE_BYTES];
        char typed[TYPO_BYTES] = "WEFT_";
        char hint[CONF_HINT_BYTES];

        (void)conf_variable(&conf_table[i], meant);
        for (size_t n = 0; n < 500; n += 37) { /* a few of them */
            char rest[TYPO_BYTES];

            if (typo_make(meant + 5, n, rest) && strcmp(rest, meant + 5) != 0) {
                (void)snprintf(typed, sizeof(typed), "WEFT_%.70s", rest);
                hints += typo_expect(conf_hint_variable(typed, hint), typed, meant);
            }
        }
    }
    assert_true(hints > 0);
}
