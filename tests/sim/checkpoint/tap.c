/* The functions that tests/CMakeLists.txt wraps, and the state of tap.h. */
#include "tests/sim/checkpoint/tap.h"

bool __real_checkpoint_next(struct checkpoint *c, struct checkpoint_action *action);
void __real_node_receive_control(struct node *n, const struct shuffle_pool_action *action);
void __real_checkpoint_report_cut(struct checkpoint *c, uint64_t at_us, uint64_t cut,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes);
void __real_checkpoint_report_blockers(
        struct checkpoint *c, uint64_t at_us, const struct shuffle_cut_blockers *blockers);
__typeof__(__real_checkpoint_next) __wrap_checkpoint_next;
__typeof__(__real_node_receive_control) __wrap_node_receive_control;
__typeof__(__real_checkpoint_report_cut) __wrap_checkpoint_report_cut;
__typeof__(__real_checkpoint_report_blockers) __wrap_checkpoint_report_blockers;

static struct world *tapped;
static struct tap taps[TAP_NODES_MAX + 1]; /* by node; 0: of other worlds */
static struct seen seens[TAP_NODES_MAX + 1];

struct tap *tap(uint64_t node)
{
    assert(node > 0 && node <= TAP_NODES_MAX);
    return &taps[node];
}

struct seen *seen(uint64_t node)
{
    assert(node > 0 && node <= TAP_NODES_MAX);
    return &seens[node];
}

struct world *tap_open(size_t nodes, uint64_t seed, bool has_disks)
{
    struct world_options options = with_disks(nodes, seed);

    (void)tap_close(NULL);
    options.link = (struct world_link){.delay_us = TAP_HOP_MS * 1000};
    options.has_disk = has_disks;
    tapped = world_open(&options);
    return tapped;
}

int tap_close(void **unused)
{
    (void)unused;
    if (tapped != NULL) {
        world_free(tapped);
    }
    tapped = NULL;
    memset(taps, 0, sizeof(taps));
    memset(seens, 0, sizeof(seens));
    return 0;
}

/* 0: the core belongs to another world. */
static uint64_t node_of(const struct checkpoint *c)
{
    for (uint64_t i = 1; tapped != NULL && i <= tapped->options.nodes; i++) {
        if (c == &tapped->nodes[i]->core.checkpoint) {
            return i;
        }
    }
    return 0;
}

bool __wrap_checkpoint_next(struct checkpoint *c, struct checkpoint_action *action)
{
    bool has_action = __real_checkpoint_next(c, action);

    if (has_action && node_of(c) != 0) {
        seen_add(seen(node_of(c)), action, tapped->now_us);
    }
    return has_action;
}

/* --- delayed inputs --- */

static void on_due(struct world *w, const struct world_event *event);

/* Passes the node a frame later, which is owned; or without one the end of `cut`. */
static void delay(uint64_t node, uint64_t ms, struct world_packet *frame, uint64_t cut)
{
    struct world_event *event = world_at(tapped, tapped->now_us + ms * 1000, on_due);

    event->node = node;
    event->life = tapped->nodes[node]->life;
    event->packet = frame;
    event->write.epoch = cut;
}

/* An input waits for a paused process, and is lost with a dead one. */
static void on_due(struct world *w, const struct world_event *event)
{
    struct world_node *n = w->nodes[event->node];
    struct world_packet *frame = event->packet;

    if (!n->is_up || n->life != event->life) {
        free(frame);
        return;
    }
    if (n->is_paused || n->phase != WORLD_ASLEEP) {
        delay(event->node, 10, frame, event->write.epoch);
        return;
    }
    world_set_clock(w, n);
    if (frame != NULL) {
        __real_node_receive_control(
                &n->core, &(struct shuffle_pool_action){.node = frame->from,
                                  .payload = bytes_of(frame->bytes, frame->size)});
    } else {
        __real_checkpoint_report_cut(&n->core.checkpoint, n->loop_us, event->write.epoch,
                SHUFFLE_CUT_WRITTEN, 0, NULL, 0);
    }
    free(frame);
    world_settle(w, n);
}

/* --- frames --- */

static bool is_about_checkpoints(struct bytes payload)
{
    struct shuffle_wire_control control;

    return shuffle_wire_decode(SHUFFLE_TAG_CONTROL, payload, &control) &&
           control.kind >= SHUFFLE_CONTROL_ANNOUNCEMENT && control.kind <= SHUFFLE_CONTROL_REQUEST;
}

static void receive(struct node *n, const struct shuffle_pool_action *action)
{
    const struct tap *sender = tap(action->node);
    uint64_t ms = sender->delay_ms + world_random(tapped, sender->jitter_ms);
    struct world_packet *frame;

    if (ms == 0) {
        __real_node_receive_control(n, action);
        return;
    }
    frame = xmalloc(sizeof(*frame) + action->payload.size);
    frame->from = action->node;
    frame->size = action->payload.size;
    memcpy(frame->bytes, action->payload.data, frame->size);
    delay(n->options.id, ms, frame, 0);
}

void __wrap_node_receive_control(struct node *n, const struct shuffle_pool_action *action)
{
    if (node_of(&n->checkpoint) == 0 || !is_about_checkpoints(action->payload)) {
        __real_node_receive_control(n, action);
    } else if (!tap(action->node)->drops_to[n->options.id] &&
               !world_random_bool(tapped, tap(action->node)->loss)) {
        receive(n, action);
        if (world_random_bool(tapped, tap(action->node)->doubled)) {
            receive(n, action);
        }
    }
}

/* --- cuts --- */

void __wrap_checkpoint_report_cut(struct checkpoint *c, uint64_t at_us, uint64_t cut,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes)
{
    const struct tap *t = &taps[event == SHUFFLE_CUT_WRITTEN ? node_of(c) : 0];

    if (t->is_stuck) {
        return;
    }
    if (t->cut_error != NULL) {
        __real_checkpoint_report_cut(
                c, at_us, cut, SHUFFLE_CUT_FAILED, t->cut_error_peer, t->cut_error, parked_bytes);
    } else if (t->cut_ms > 0) {
        delay(node_of(c), t->cut_ms, NULL, cut);
    } else {
        __real_checkpoint_report_cut(c, at_us, cut, event, peer, text, parked_bytes);
    }
}

void __wrap_checkpoint_report_blockers(
        struct checkpoint *c, uint64_t at_us, const struct shuffle_cut_blockers *blockers)
{
    const struct shuffle_cut_blockers *chosen = &taps[node_of(c)].blockers;

    __real_checkpoint_report_blockers(c, at_us, chosen->text[0] != '\0' ? chosen : blockers);
}
