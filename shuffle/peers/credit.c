#include "shuffle/peers/credit.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"

static size_t position_of(const struct shuffle_sink_accounts *all, uint64_t node)
{
    return sort_position(&node, all->items, all->count, sizeof(*all->items), sort_compare_id);
}

static uint64_t balance_of(const struct shuffle_sink_accounts *all, uint64_t node)
{
    size_t at = position_of(all, node);

    if (at == all->count || all->items[at].node != node) {
        return 0;
    }
    return all->items[at].bytes;
}

static void hold_streams(const struct shuffle_sink *sink, uint64_t node, bool is_held)
{
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->source.node == node) {
            in->is_held = is_held;
        }
    }
}

static void change_balance(struct shuffle_sink *sink, uint64_t node, uint64_t from, uint64_t to)
{
    struct shuffle_sink_accounts *all = &sink->accounts;
    size_t at = position_of(all, node);
    bool is_held = to >= SHUFFLE_SENDER_WINDOW_BYTES;

    if (from == 0) {
        all->items = array_grow(all->items, all->count, sizeof(*all->items));
        memmove(&all->items[at + 1], &all->items[at], (all->count - at) * sizeof(*all->items));
        all->count++;
    }
    all->items[at] = (struct shuffle_wire_credit){node, to};
    if (to == 0) {
        all->count--;
        memmove(&all->items[at], &all->items[at + 1], (all->count - at) * sizeof(*all->items));
    }
    if (is_held != (from >= SHUFFLE_SENDER_WINDOW_BYTES)) {
        hold_streams(sink, node, is_held);
    }
}

void shuffle_credit_enable(struct shuffle_sink *sink)
{
    sink->accounts.are_kept = true;
}

void shuffle_credit_close(struct shuffle_sink *sink)
{
    free(sink->accounts.items);
}

void shuffle_credit_on_stream_added(struct shuffle_instream *in)
{
    in->is_held = balance_of(&in->sink->accounts, in->source.node) >= SHUFFLE_SENDER_WINDOW_BYTES;
}

void shuffle_credit_charge(struct shuffle_sink *sink, uint64_t node, size_t bytes)
{
    if (sink->accounts.are_kept) {
        uint64_t balance = balance_of(&sink->accounts, node);

        change_balance(sink, node, balance, balance + bytes);
    }
}

bool shuffle_credit_receive(struct shuffle_sink *sink, struct bytes payload)
{
    struct shuffle_wire_credit credit;
    uint64_t balance;

    if (!sink->accounts.are_kept || !shuffle_wire_decode(SHUFFLE_TAG_CREDIT, payload, &credit)) {
        return false;
    }
    balance = balance_of(&sink->accounts, credit.node);
    if (credit.bytes > balance) {
        return false;
    }
    change_balance(sink, credit.node, balance, balance - credit.bytes);
    return true;
}
