/* Seeds: numeric addresses are known at once, names after a lookup. A failed lookup
 * is reported, with advice only if the failures last. */
#define _GNU_SOURCE /* EAI_NODATA */

#include <netdb.h>

#include "base/macros.h"
#include "node/core/cluster/lookups.h"
#include "node/daemon/seeds_uv.h"
#include "tests/cmocka.h"

enum {
    WAIT_MIN_MS = 20000,
};

struct fixture {
    uv_loop_t loop;
    uv_timer_t patience;
    struct conf_list settings;
    struct seeds_uv seeds;
    unsigned resolved;
    unsigned failed;
    char sentence[CONF_HOST_BYTES + 300];
    bool is_late;
};

static void on_resolved(void *owner, const char *failure)
{
    struct fixture *f = owner;

    if (failure == NULL) {
        f->resolved++;
    } else {
        f->failed++;
        (void)snprintf(f->sentence, sizeof(f->sentence), "%s", failure);
    }
}

static void on_patience(uv_timer_t *timer)
{
    struct fixture *f = timer->data;

    f->is_late = true;
}

static int open_loop(void **context)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    assert_int_equal(uv_loop_init(&f->loop), 0);
    assert_int_equal(uv_timer_init(&f->loop, &f->patience), 0);
    f->patience.data = f;
    uv_timer_start(&f->patience, on_patience, WAIT_MIN_MS, 0);
    *context = f;
    return 0;
}

static int close_loop(void **context)
{
    struct fixture *f = *context;

    seeds_uv_close(&f->seeds);
    seeds_uv_close(&f->seeds); /* may be called twice */
    uv_close((uv_handle_t *)&f->patience, NULL);
    assert_int_equal(uv_run(&f->loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&f->loop), 0);
    free(f);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, open_loop, close_loop)

static void add(struct fixture *f, const char *host, uint16_t port)
{
    struct conf_item *seed = &f->settings.items[f->settings.count++];

    (void)snprintf(seed->host, sizeof(seed->host), "%s", host);
    seed->port = port;
}

static void init(struct fixture *f)
{
    seeds_uv_init(&f->seeds, &f->loop, &f->settings);
    f->seeds.owner = f;
    f->seeds.on_resolved = on_resolved;
}

static void run_until_settled(struct fixture *f)
{
    while (!seeds_uv_all_attempted(&f->seeds)) {
        assert_false(f->is_late);
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
}

/* A node that loses its cluster looks up its seeds at once. */
static void begin_lookup(struct fixture *f)
{
    seeds_uv_set_period(&f->seeds, NODE_LOOKUP_SETTLED_MS);
    seeds_uv_set_period(&f->seeds, NODE_LOOKUP_SEARCHING_MS);
}

static void look_up_again(struct fixture *f)
{
    begin_lookup(f);
    while (f->seeds.names[0].pending_count > 0) {
        assert_false(f->is_late);
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
}

FIXTURE_TEST(numeric_seeds_need_no_lookup)
{
    struct fixture *f = *state;
    struct addr addrs[SEEDS_ADDRS_MAX];
    struct addr wanted = addr_ipv4(10, 0, 0, 2, 7741);

    add(f, "10.0.0.2", 7741);
    add(f, "fd00::7", 7742);
    init(f);
    assert_true(seeds_uv_all_attempted(&f->seeds));
    assert_int_equal(seeds_uv_addrs(&f->seeds, addrs), 2);
    assert_true(addr_equal(&addrs[0], &wanted));
    assert_int_equal(addrs[1].family, ADDR_IPV6);
    assert_int_equal(addrs[1].port, 7742);
    seeds_uv_start(&f->seeds);
    assert_int_equal(f->resolved + f->failed, 0); /* nothing to look up */
}

FIXTURE_TEST(a_name_becomes_its_addresses_with_our_port)
{
    struct fixture *f = *state;
    struct addr addrs[SEEDS_ADDRS_MAX];
    size_t count;

    add(f, "localhost", 7741);
    init(f);
    assert_int_equal(seeds_uv_addrs(&f->seeds, addrs), 0);
    assert_false(seeds_uv_all_attempted(&f->seeds));
    seeds_uv_start(&f->seeds);
    run_until_settled(f);
    count = seeds_uv_addrs(&f->seeds, addrs);
    assert_true(count > 0);
    for (size_t i = 0; i < count; i++) {
        assert_true(addr_is_loopback(&addrs[i]));
        assert_int_equal(addrs[i].port, 7741);
    }
    assert_int_equal(f->resolved, 1);
}

/* A label of 64 bytes is one too many for any resolver: none is asked. */
FIXTURE_TEST(an_unresolved_name_is_reported_once)
{
    struct fixture *f = *state;
    struct addr addrs[SEEDS_ADDRS_MAX];
    char host[65];

    memset(host, 'a', 64);
    host[64] = '\0';
    add(f, host, 7741);
    add(f, "10.0.0.2", 7741);
    init(f);
    seeds_uv_start(&f->seeds);
    run_until_settled(f);
    assert_int_equal(f->failed, 1);
    assert_contains(f->sentence, host);
    assert_contains(f->sentence, "does not resolve");
    assert_int_equal(seeds_uv_addrs(&f->seeds, addrs), 1);
    look_up_again(f);
    assert_int_equal(f->failed, 1);
}

FIXTURE_TEST(advice_is_given_once_and_only_when_failures_last)
{
    struct fixture *f = *state;
    char host[65] = {0};

    memset(host, 'a', 64);
    add(f, host, 7741);
    init(f);
    seeds_uv_start(&f->seeds);
    run_until_settled(f);
    assert_null(strstr(f->sentence, "cluster.seed"));
    f->seeds.patience_ms = 0;
    look_up_again(f);
    assert_contains(f->sentence, "cluster.seed");
    look_up_again(f);
    assert_int_equal(f->failed, 2);
}

FIXTURE_TEST(name_that_has_resolved_before_gets_no_advice)
{
    struct fixture *f = *state;

    add(f, "localhost", 7741);
    init(f);
    f->seeds.patience_ms = 0;
    seeds_uv_start(&f->seeds);
    run_until_settled(f);
    memset(f->settings.items[0].host, 'a', 64); /* From now on, every lookup fails. */
    look_up_again(f);
    look_up_again(f);
    assert_int_equal(f->failed, 1);
    assert_null(strstr(f->sentence, "cluster.seed"));
}

static int failure;

static int resolve_nothing(const char *host, const char *service, const struct addrinfo *hints,
        struct addrinfo **found)
{
    return failure;
}

static void fail_lookup(struct fixture *f, int status)
{
    failure = status;
    f->seeds.resolver = resolve_nothing;
    look_up_again(f);
    f->seeds.resolver = getaddrinfo;
}

FIXTURE_TEST(addresses_are_dropped_only_if_the_name_does_not_exist)
{
    const int statuses[] = {EAI_AGAIN, EAI_FAIL, EAI_SYSTEM, EAI_NONAME, EAI_NODATA};
    struct fixture *f = *state;
    struct addr addrs[SEEDS_ADDRS_MAX];

    add(f, "localhost", 7741);
    init(f);
    for (size_t i = 0; i < COUNT_OF(statuses); i++) {
        look_up_again(f);
        assert_true(seeds_uv_addrs(&f->seeds, addrs) > 0);
        fail_lookup(f, statuses[i]);
        assert_int_equal(f->failed, i + 1);
        assert_int_equal(seeds_uv_addrs(&f->seeds, addrs) > 0, i < 3);
    }
}

static uv_sem_t asked;
static uv_sem_t released;
static uv_sem_t resumed;

static int resolve_when_released(const char *host, const char *service,
        const struct addrinfo *hints, struct addrinfo **found)
{
    uv_sem_post(&asked);
    uv_sem_wait(&released);
    uv_sem_post(&resumed);
    return getaddrinfo(host, service, hints, found);
}

/* Waits for the lookup's thread, so that the next test's lookup cannot take its release. */
static void release_lookup(void)
{
    uv_sem_post(&released);
    uv_sem_wait(&resumed);
}

static void begin_silent_lookup(struct fixture *f)
{
    add(f, "localhost", 7741);
    init(f);
    f->seeds.resolver = resolve_when_released;
    seeds_uv_start(&f->seeds);
    uv_sem_wait(&asked);
    f->seeds.resolver = getaddrinfo;
}

FIXTURE_TEST(closing_does_not_wait_for_a_lookup)
{
    struct fixture *f = *state;

    begin_silent_lookup(f);
    seeds_uv_close(&f->seeds);
    uv_timer_stop(&f->patience);
    assert_int_equal(uv_run(&f->loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(f->resolved + f->failed, 0);
    release_lookup();
}

FIXTURE_TEST(an_unanswered_lookup_does_not_block)
{
    struct fixture *f = *state;

    begin_silent_lookup(f);
    while (!seeds_uv_all_attempted(&f->seeds) && !f->is_late) {
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    release_lookup();
    assert_false(f->is_late);
    assert_int_equal(f->resolved, 0);
    assert_contains(f->sentence, "\"localhost:7741\"");
    assert_contains(f->sentence, "no answer yet");
    while (f->resolved == 0) { /* it is still asked for */
        assert_false(f->is_late);
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_int_equal(f->failed, 1);
}

int main(void)
{
    (void)uv_sem_init(&asked, 0);
    (void)uv_sem_init(&released, 0);
    (void)uv_sem_init(&resumed, 0);
    return tests_run(NULL, NULL);
}
