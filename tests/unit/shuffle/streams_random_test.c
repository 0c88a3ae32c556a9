/* Random streams: nodes, clients, paces, broken links and deaths from one
 * printed seed. In the end everything heals, and every record has arrived once,
 * or is among those that both ends counted as lost. */
#include "tests/unit/shuffle/streams_faults.h"
#include "tests/repeat.h"

enum {
    RUNS = 8,
    EVENTS = 60,
};

static void happen(struct harness *h)
{
    static h_fault *const faults[] = {h_end_client, h_change_pace,
            h_change_pace, h_disturb_link, h_disturb_node};
    const struct choices c = {.prng = &h->prng};
    uint64_t choice = choose(c, 8);

    if (choice < 3) {
        h_add_client(h, c, 0, choose(c, 20000));
    } else {
        faults[choice - 3](h, c);
    }
}

static void run_once(uint64_t seed)
{
    struct prng prng;
    struct harness *h;

    prng_init(&prng, seed);
    h = h_new(2 + prng_below(&prng, 3), seed);
    h->is_random = true;
    for (size_t i = 0; i < EVENTS; i++) {
        happen(h);
        h_run(h, H_STEP_MS * prng_below(&h->prng, 60));
    }
    h_heal(h);
    h_run(h, 40000);
    for (size_t c = 0; c < h->clients_count; c++) {
        const struct h_client *client = &h->clients[c];

        /* Without rotations, a source's rows count all that it has sent. */
        if (!client->is_sink && client->fails > 0) {
            assert_int_equal(h_rows_records(client), client->sent);
        }
    }
    h_end_sources(h);
    for (size_t n = 0; n < h->nodes_count; n++) {
        assert_null(h->nodes[n].st.sources);
    }
    h_check_idle(h, 100);
    h_end(h);
}

TEST(every_record_arrives_once_or_is_counted_as_lost)
{
    for (struct seeds s = seeds_from(1, RUNS); seeds_next(&s);) {
        run_once(s.seed);
    }
}
