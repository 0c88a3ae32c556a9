/* The history of outcomes, and the small types of the checkpoint core. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

#include "shuffle/checkpoint/participant/participant.h"
#include "shuffle/checkpoint/participant/requests.h"

static struct checkpoint_entry *add(struct checkpoint_history *h, uint64_t leader, uint64_t epoch)
{
    struct checkpoint_entry *entry = checkpoint_history_add(h, true);

    entry->leader = leader;
    entry->epoch = epoch;
    entry->is_running = false;
    return entry;
}

TEST(a_new_entry_is_running_without_steps)
{
    static struct checkpoint_history h;
    const struct checkpoint_entry *entry;

    entry = checkpoint_history_add(&h, true);
    assert_true(entry->is_running);
    for (int step = 0; step < CHECKPOINT_STEPS; step++) {
        assert_false(entry->has_step[step]);
    }
    assert_ptr_equal(checkpoint_history_at(&h, 0), entry);
}

TEST(a_step_is_timed_from_prepare_and_once)
{
    struct checkpoint_entry entry = {.prepared_us = 1000};

    checkpoint_entry_record_step(&entry, CHECKPOINT_ALIGNED, 1250);
    checkpoint_entry_record_step(&entry, CHECKPOINT_ALIGNED, 9999);
    assert_true(entry.has_step[CHECKPOINT_ALIGNED]);
    assert_int_equal(entry.step_us[CHECKPOINT_ALIGNED], 250);
    assert_false(entry.has_step[CHECKPOINT_WRITTEN]);
}

TEST(the_oldest_entry_is_replaced_unless_it_runs)
{
    static struct checkpoint_history h;

    add(&h, 1, 1)->is_running = true;
    for (uint64_t epoch = 2; epoch <= CHECKPOINT_HISTORY_MAX + 1; epoch++) {
        (void)add(&h, 1, epoch);
    }
    assert_int_equal(h.count, CHECKPOINT_HISTORY_MAX);
    assert_int_equal(checkpoint_history_at(&h, 0)->epoch, h.count + 1);
    assert_int_equal(checkpoint_history_at(&h, h.count - 2)->epoch, 3);
    assert_int_equal(checkpoint_history_at(&h, h.count - 1)->epoch, 1);
    assert_null(checkpoint_history_find(&h, 1, 0, 2, 0));
    assert_non_null(checkpoint_history_find(&h, 1, 0, 1, 0));
}

TEST(outcomes_of_other_attempts_are_found_and_not_listed)
{
    static struct checkpoint c;
    const struct checkpoint_decision decision = {2, 20, 7, true};

    (void)add(&c.history, 1, 5);
    checkpoint_restore(&c, &decision);
    (void)add(&c.history, 1, 6);
    assert_int_equal(c.history.count, 2);
    assert_int_equal(checkpoint_history_at(&c.history, 0)->epoch, 6);
    assert_int_equal(checkpoint_history_at(&c.history, 1)->epoch, 5);
    assert_true(checkpoint_entry_is_decided(checkpoint_history_find(&c.history, 2, 20, 7, 0)));
    assert_null(checkpoint_history_find(&c.history, 2, 21, 7, 0));
}

TEST(an_older_unknown_outcome_is_found)
{
    static struct checkpoint c;

    add(&c.history, 1, 1)->outcome = SHUFFLE_OUTCOME_UNKNOWN;
    add(&c.history, 1, 2)->outcome = SHUFFLE_OUTCOME_COMMITTED;
    assert_true(checkpoint_inquiry_is_needed(&c));
    checkpoint_history_find(&c.history, 1, 0, 1, 0)->outcome = SHUFFLE_OUTCOME_ABORTED;
    assert_false(checkpoint_inquiry_is_needed(&c));
}

TEST(a_laminar_entry_is_found_only_by_its_attempt)
{
    static struct checkpoint_history h;

    for (uint64_t attempt = 1; attempt <= 3; attempt++) {
        struct checkpoint_entry *entry = add(&h, 9, 5);

        entry->attempt = attempt;
        entry->is_laminar = true;
    }
    assert_int_equal(checkpoint_history_find(&h, 9, 0, 5, 2)->attempt, 2);
    assert_null(checkpoint_history_find(&h, 9, 0, 5, 0));
    add(&h, 9, 5)->attempt = 4;
    assert_int_equal(checkpoint_history_find(&h, 9, 0, 5, 0)->attempt, 4);
    assert_null(checkpoint_history_find(&h, 9, 1, 5, 2));
    assert_null(checkpoint_history_find(&h, 8, 0, 5, 2));
    assert_null(checkpoint_history_find(&h, 9, 0, 6, 2));
}

TEST(every_step_has_a_name)
{
    static const char *const names[] = {
            "marked", "aligned", "written", "acked", "decided", "known"};

    for (int step = 0; step < CHECKPOINT_STEPS; step++) {
        assert_string_equal(checkpoint_step_name((enum checkpoint_step)step), names[step]);
    }
}

TEST(clauses_are_joined_and_a_long_reason_ends_in_dots)
{
    static const uint64_t ids[] = {3, 4, 5, 6, 7, 8, 9, 10, 11};
    char reason[CHECKPOINT_REASON_BYTES] = "";

    checkpoint_reason_add(reason, "node %d did not finish in time", 2);
    checkpoint_reason_add_nodes(reason, "no answer from", ids, 1);
    checkpoint_reason_add_nodes(reason, "no answer from", ids, 3);
    assert_string_equal(reason, "node 2 did not finish in time; no answer from "
                                "node 3; no answer from nodes 3, 4 and 5");
    reason[0] = '\0';
    checkpoint_reason_add_nodes(reason, "no answer from", ids, 9);
    assert_string_equal(reason, "no answer from nodes 3, 4, 5, 6, 7, 8, 9 and 2 more");
    for (int i = 0; i < 200; i++) {
        checkpoint_reason_add(reason, "gr\xC3\xBC\xC3\x9F"
                                      "e");
    }
    assert_true(strlen(reason) < CHECKPOINT_REASON_BYTES);
    assert_string_equal(reason + strlen(reason) - 3, "...");
    assert_true(bytes_is_utf8(bytes_text(reason)));
    reason[0] = '\0';
    checkpoint_reason_add(reason, "%*d", 2 * CHECKPOINT_REASON_BYTES, 1);
    assert_int_equal(strlen(reason), CHECKPOINT_REASON_BYTES - 1);
    assert_string_equal(reason + strlen(reason) - 3, "...");
}

TEST(control_characters_are_removed_from_a_reason)
{
    char reason[CHECKPOINT_REASON_BYTES];
    char text[2 * CHECKPOINT_REASON_BYTES];

    checkpoint_reason_copy(reason, bytes_text("a\nb\x1B[31mc"));
    assert_string_equal(reason, "ab[31mc");
    checkpoint_reason_copy(reason, bytes_text("\xFF"));
    assert_string_equal(reason, "");
    for (size_t i = 0; i < sizeof(text); i += 2) {
        memcpy(text + i, "\xC3\xBC", 2);
    }
    checkpoint_reason_copy(reason, bytes_of(text, sizeof(text)));
    assert_true(strlen(reason) > CHECKPOINT_REASON_BYTES - 8);
    assert_true(bytes_is_utf8(bytes_text(reason)));
}

TEST(stages_are_unique_and_sorted)
{
    static struct checkpoint_stages s;
    const struct bytes names[] = {bytes_text("words"), bytes_text("a"), bytes_text("words"),
            bytes_text(""), bytes_text("lines")};

    s.count = 0;
    checkpoint_stages_add(&s, names, 5);
    assert_int_equal(s.count, 3);
    assert_true(bytes_equal_text(s.list[0], "a"));
    assert_true(bytes_equal_text(s.list[1], "lines"));
    assert_true(bytes_equal_text(s.list[2], "words"));
    for (int i = 0; i < 2 * CHECKPOINT_STAGES_MAX; i++) {
        char name[16];

        (void)snprintf(name, sizeof(name), "s%d", i);
        checkpoint_stages_add(&s, &(struct bytes){bytes_text(name).data, strlen(name)}, 1);
    }
    assert_int_equal(s.count, CHECKPOINT_STAGES_MAX);
}

TEST(attempts_of_two_leaders_have_different_ids)
{
    uint64_t id = checkpoint_attempt_id(1, 1767225600000, 5);

    assert_int_equal(id >> 32, 5);
    assert_int_not_equal(id, checkpoint_attempt_id(2, 1767225600000, 5));
    assert_int_not_equal(id, checkpoint_attempt_id(1, 1767225600001, 5));
    assert_int_equal(checkpoint_attempt_id(1, 2, (UINT64_C(7) << 32) + 3) >> 32, 3);
}

F_TEST(the_latest_unknown_outcome_is_requested_each_time)
{
    struct fixture *f = *state;
    struct checkpoint *c;
    struct checkpoint_action action;
    unsigned times[11] = {0};

    f_start_beside(f, 1, f_member(2));
    c = &f->cp;
    for (uint64_t epoch = 1; epoch <= 10; epoch++) {
        add(&c->history, 2, epoch)->outcome = SHUFFLE_OUTCOME_UNKNOWN;
    }
    for (int round = 0; round < 3; round++) {
        checkpoint_inquiry_send(c, f->now_us);
        while (checkpoint_next(c, &action)) {
            const char *epoch = strstr(action.text, "\"epoch\":\"");

            assert_int_equal(action.type, CHECKPOINT_CONTROL);
            assert_non_null(epoch);
            times[strtoul(epoch + 9, NULL, 10)]++;
        }
    }
    assert_int_equal(times[10], 3);
    for (uint64_t epoch = 1; epoch < 10; epoch++) {
        assert_int_equal(times[epoch], 1);
    }
}

/* An older epoch may have been committed and dropped from the history. */
F_TEST(nothing_is_presumed_of_epochs_before_a_full_history)
{
    struct fixture *f = *state;
    struct checkpoint_action action;
    struct checkpoint *c;

    f_start_beside(f, 1, f_member(2));
    c = &f->cp;
    c->options.has_disk = true;
    c->options.first_generation = 1;
    for (uint64_t i = 0; i < CHECKPOINT_HISTORY_MAX; i++) {
        checkpoint_restore(c, &(struct checkpoint_decision){1, 1, 100 + i, true});
    }
    for (uint64_t epoch = 50; epoch <= 2000; epoch += 1950) {
        const struct control_request request = {
                .why = CONTROL_WHY_OUTCOME, .leader = 1, .generation = 2, .epoch = epoch};

        checkpoint_inquiry_answer(c, 2, &request);
        assert_int_equal(checkpoint_next(c, &action), epoch == 2000);
    }
}

TEST(a_repeated_prepare_renews_a_request_once)
{
    static struct checkpoint c;

    c.requests.token = 5;
    c.requests.clients_count = 1;
    c.requests.clients[0].token = 5;
    for (int round = 0; round < 3; round++) {
        checkpoint_requests_bind(&c, 0, 5, false);
        assert_int_equal(c.requests.token, 6);
        assert_int_equal(c.requests.clients[0].token, 6);
    }
    checkpoint_requests_bind(&c, 0, 6, true);
    assert_true(c.requests.clients[0].is_bound);
}
