/* Processes, hosts and disks of simulated nodes. */
#include "base/macros.h"
#include "node/core/identity.h"
#include "sim/internal.h"

enum {
    WRITE_US = 200, /* The minimum duration of a write to a disk. */
    JOURNAL_ROOM_BYTES = 16 * 1024, /* It is small, so that journals often fill up. */
};

/* The time that the wall clocks show when the simulation starts. */
static const uint64_t wall_clock_ms = 1700000000000;

uint64_t world_number_of(const struct world *w, uint64_t id)
{
    return w->id_to_number != 0 ? (uint32_t)(id * w->id_to_number) : id;
}

struct world_node *world_node_at(const struct world *w, uint64_t node)
{
    assert(node > 0 && node <= w->options.nodes);
    return w->nodes[node];
}

static void on_gossip(void *owner, const struct gossip_action *event)
{
    struct world_node *n = owner;

    world_check_gossip(n->world, n, event);
    if (n->world->options.news != NULL) {
        n->world->options.news(n->world->options.owner, n->number, event);
    }
}

/* --- starting --------------------------------------------------------------------- */

/* A node whose number lies among or next to those of its seeds is in the list itself, as if all
 * nodes shared one configuration. */
void world_send_seeds(const struct world *w, struct world_node *n)
{
    size_t count = 0;
    size_t entries_count;

    for (uint64_t i = n->first_seed; i <= w->options.nodes && count < n->seeds_count; i++) {
        if (i != n->number && w->nodes[i]->address != 0) {
            struct node_seed *entry = &n->seed_entries[count];

            n->seed_addrs[count] = world_gossip_addr(w->nodes[i]->address);
            *entry = (struct node_seed){.addrs = &n->seed_addrs[count++], .addrs_count = 1};
            (void)addr_format(entry->addrs, entry->text);
        }
    }
    entries_count = count;
    if (n->number >= n->first_seed && n->number <= n->first_seed + count &&
            count < GOSSIP_SEEDS_MAX) {
        n->seed_entries[entries_count++] = (struct node_seed){.is_own = true};
    }
    node_seeds(&n->core, n->seed_addrs, count);
    node_set_seed_entries(&n->core, n->seed_entries, entries_count);
}

void world_start_process(struct world *w, struct world_node *n)
{
    struct addr addr = world_shuffle_addr(n->address);
    struct node_options *o = &n->settings;
    struct error err;

    assert(!n->is_up);
    n->first_generation = o->generation;
    n->life++;
    n->clock_us = prng_below(&w->rng, UINT64_C(1) << 40);
    n->loop_us = w->now_us + n->clock_us;
    o->gossip_addr = world_gossip_addr(n->address);
    o->has_seeds = n->seeds_count > 0;
    o->decisions = n->store.decisions;
    o->decisions_count = MIN(n->store.decisions_written, WORLD_DECISIONS_MAX);
    o->checkpoint.first_generation = n->store.first_generation;
    o->checkpoint.epoch_floor = n->store.reserved_epoch;
    o->commits = bytes_of(n->store.commits, n->store.commits_size);
    o->journal_room_bytes = JOURNAL_ROOM_BYTES;
    o->values = n->store.values;
    o->seed = prng_u64(&w->rng);
    if (node_init(&n->core, o, world_clock_ms(n), &err) != 0) {
        world_fail(w, n->number, "does not start: %s", err.text);
    }
    if (w->hooks.starting != NULL) {
        w->hooks.starting(w, n);
    }
    world_set_clock(w, n);
    node_listening(&n->core, world_clock_ms(n), &addr);
    world_send_seeds(w, n);
    n->phase = WORLD_TIMERS;
    n->is_up = true;
    n->is_starting = false;
    n->is_lost = false;
    n->is_draining = true;
    n->due_ms = 0;
    n->resumed_us = w->now_us;
    world_trace(w, n->number, "starts, generation %" PRIu64, o->generation);
    world_wake_at(w, n, w->now_us);
}

static void start_node(struct world *w, struct world_node *n)
{
    uint64_t wall_ms = wall_clock_ms + w->now_us / 1000 + (uint64_t)n->wall_offset_ms;
    uint64_t generation = identity_generation(wall_ms, n->store.generation);

    if (n->store.generation == 0) {
        n->store.first_generation = generation;
    }
    n->settings.previous_generation = n->store.generation;
    n->store.generation = w->options.has_disk ? generation : 0;
    n->settings.generation = generation;
    world_start_process(w, n);
}

static void on_first_start(struct world *w, const struct world_event *event)
{
    if (w->nodes[event->node]->is_starting) {
        start_node(w, w->nodes[event->node]);
    }
}

void world_create_node(struct world *w, uint64_t number)
{
    struct world_node *n = xcalloc(1, sizeof(*n));
    struct node_options *o = &n->settings;

    n->world = w;
    n->number = number;
    n->address = number;
    n->first_seed = 1;
    n->seeds_count = w->options.seeds;
    n->is_starting = true;
    n->wake_us = UINT64_MAX;
    *o = *w->options.node_template;
    o->id = number;
    o->name = "loom";
    o->cluster = "weft";
    o->version = "0";
    o->cores = 2;
    o->memory_bytes = 1 << 30;
    o->trace = on_gossip;
    o->trace_owner = n;
    o->pool.vnodes = o->streams.vnodes;
    o->pool.reserve_bytes = 8 * 1024 * 1024;
    o->pool.links_max = 256;
    o->checkpoint.has_disk = w->options.has_disk;
    w->nodes[number] = n;
    w->at[number] = number;
    world_at(w, w->now_us + world_random(w, w->interval_ms * 1000), on_first_start)->node = number;
}

void world_restart(struct world *w, uint64_t node, bool with_data)
{
    struct world_node *n = world_node_at(w, node);

    if (n->is_up) {
        assert(world_skips(w, node)); /* The node is up because its kill was skipped as well. */
        return;
    }
    if (!with_data) {
        free(n->store.commits);
        free(n->store.values);
        n->store =
                (struct world_store){.was_lost = true, .commits_files = n->store.commits_files + 1};
        n->acked = (struct world_acked){.epoch = 0};
    }
    start_node(w, n);
}

/* --- ending ---------------------------------------------------------------------- */

static void drop_connections(struct world *w, struct world_node *n)
{
    while (n->ends != NULL) {
        if (n->is_lost) {
            world_discard_endpoint(w, n->ends);
        } else {
            world_close_endpoint(w, n->ends);
        }
    }
}

static void drop_programs(struct world *w, struct world_node *n)
{
    while (n->first_client != NULL) {
        struct world_program *c = n->first_client;

        if (n->is_lost) {
            world_exit_program(w, c, WORLD_LEFT, bytes_text("its host is lost"));
        }
        world_cut_off(w, c);
    }
}

void world_end_process(struct world *w, struct world_node *n, enum world_fault why)
{
    if (w->hooks.ending != NULL) {
        w->hooks.ending(w, n);
    }
    node_close(&n->core);
    n->is_up = false;
    n->is_paused = false;
    n->is_frozen = false;
    n->is_lost = why == WORLD_LOSE;
    n->has_sigterm = false;
    n->strike = NULL;
    n->phase = WORLD_ASLEEP;
    world_wake_at(w, n, UINT64_MAX);
    drop_connections(w, n);
    while (n->socket_count > 0) {
        free(n->socket[--n->socket_count]);
    }
    drop_programs(w, n);
    if (w->options.ended != NULL) {
        w->options.ended(w->options.owner, n->number, why);
    }
}

void world_count_effect(struct world *w, struct world_node *n)
{
    void (*strike)(struct world *, uint64_t) = n->strike;

    if (strike != NULL && n->strike_after-- == 0) {
        n->strike = NULL;
        strike(w, n->number);
    }
}

/* --- faults ------------------------------------------------------------------------- */

/* Resumes a paused node, either within its interrupted turn or with the input that has arrived.
 * The monotonic clock of a frozen node has stopped, so its timers are as far away as before. */
void world_continue(struct world *w, struct world_node *n)
{
    uint64_t frozen_us = n->is_frozen ? w->now_us - n->frozen_us : 0;
    bool is_late;

    if (!n->is_paused) {
        return;
    }
    n->clock_us -= frozen_us;
    n->wake_us += n->wake_us == UINT64_MAX ? 0 : frozen_us;
    is_late = n->wake_us < w->now_us || n->phase != WORLD_ASLEEP;
    n->is_paused = false;
    n->is_frozen = false;
    n->resumed_us = w->now_us;
    world_wake_at(w, n, is_late ? w->now_us : n->wake_us);
}

void world_apply(struct world *w, uint64_t node, enum world_fault fault)
{
    static const char *const names[] = {[WORLD_KILL] = "is killed",
            [WORLD_LOSE] = "is lost with its host",
            [WORLD_STOP] = "gets SIGTERM",
            [WORLD_PAUSE] = "is paused",
            [WORLD_RESUME] = "is resumed",
            [WORLD_FREEZE] = "is frozen",
            [WORLD_THAW] = "is thawed"};
    struct world_node *n = world_node_at(w, node);

    if (world_skips(w, node)) {
        return;
    }
    assert(n->is_up || fault == WORLD_RESUME || fault == WORLD_THAW);
    world_trace(w, node, "%s", names[fault]);
    switch (fault) {
    case WORLD_KILL:
    case WORLD_LOSE:
        world_end_process(w, n, fault);
        break;
    case WORLD_STOP:
        n->has_sigterm = true;
        world_wake(w, n);
        break;
    case WORLD_FREEZE:
    case WORLD_PAUSE:
        if (fault == WORLD_FREEZE && !n->is_frozen) {
            n->frozen_us = w->now_us;
            n->is_frozen = true;
        }
        n->is_paused = true;
        w->was_split = true;
        break;
    case WORLD_RESUME:
    case WORLD_THAW:
        if (n->is_frozen == (fault == WORLD_THAW)) {
            world_continue(w, n);
        }
        break;
    }
}

void world_step_clock(struct world *w, uint64_t node, int64_t ms)
{
    if (!world_skips(w, node)) {
        world_trace(w, node, "has its wall clock stepped by %" PRId64 " ms", ms);
        world_node_at(w, node)->wall_offset_ms += ms;
    }
}

/* --- disks ----------------------------------------------------------------------------- */

static void on_written(struct world *w, const struct world_event *event);

static void begin_write(struct world *w, const struct world_node *n,
        const struct world_write *write, uint64_t extra_us)
{
    uint64_t due_us = w->now_us + extra_us + WRITE_US + world_random(w, w->options.store_us);
    bool is_good = !world_random_bool(w, w->options.store_fails) && !n->disk_fails;
    struct world_event *event = world_at(w, due_us, on_written);

    event->node = n->number;
    event->life = n->life;
    event->write = *write;
    event->is_good = is_good;
}

void world_write_store(
        struct world *w, const struct world_node *n, const struct node_action *action)
{
    struct world_write write = {
            .type = action->type, .decision = action->decision, .epoch = action->epoch};
    /* A new journal needs a second sync for its name. */
    uint64_t syncs = action->type == NODE_STORE_COMMITS && action->write.offset == 0 ? 2 : 1;

    if (action->type == NODE_STORE_COMMITS) {
        struct bytes data = action->write.data;

        write.text = xmemdup(data.data, data.size);
        write.commits = action->write;
        write.commits.data = bytes_of(write.text, data.size);
    } else if (action->type == NODE_STORE_VALUES) {
        write.text = xmemdup(action->text, strlen(action->text) + 1);
    }
    begin_write(w, n, &write, syncs * n->sync_us);
}

void world_write_commits(struct world_store *s, const struct commit_write *write)
{
    if (write->offset == 0) {
        free(s->commits);
        s->commits = xcalloc(1, write->file_bytes);
        s->commits_size = write->file_bytes;
        s->commits_files++;
    }
    assert(write->offset + write->data.size <= s->commits_size);
    memcpy(s->commits + write->offset, write->data.data, write->data.size);
    s->commits_writes++;
}

static void store(struct world_store *s, struct world_write *write)
{
    char *former = s->values;

    if (write->type == NODE_STORE_DECISION) {
        s->decisions[s->decisions_written++ % WORLD_DECISIONS_MAX] = write->decision;
    } else if (write->type == NODE_STORE_RESERVATION) {
        s->reserved_epoch = write->epoch;
    } else if (write->type == NODE_STORE_COMMITS) {
        world_write_commits(s, &write->commits);
    } else {
        s->values = write->text;
        write->text = former;
    }
}

static void on_written(struct world *w, const struct world_event *event)
{
    struct world_node *n = w->nodes[event->node];
    struct world_write write = event->write;
    bool is_same_process = n->life == event->life;
    bool is_running = n->is_up && is_same_process;

    if (is_running && (n->is_paused || n->disk_hangs)) {
        begin_write(w, n, &write, 0);
        return;
    }
    /* If the process has died in the meantime, the write may or may not have completed. */
    if (write.type == NODE_STORE_COMMITS && !(event->is_good && is_running) &&
            w->hooks.interrupt_commits != NULL) {
        if (is_same_process) {
            w->hooks.interrupt_commits(w, n, &write.commits);
        }
    } else if (event->is_good && w->options.has_disk && is_same_process &&
               (n->is_up || world_random(w, 1) == 0)) {
        store(&n->store, &write);
    }
    free(write.text);
    if (is_running) {
        world_set_clock(w, n);
        node_stored(&n->core, world_clock_ms(n), write.type,
                event->is_good ? NULL : "no space left on device");
        world_settle(w, n);
    }
}
