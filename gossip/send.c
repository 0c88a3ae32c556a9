#include "gossip/send.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/xmalloc.h"
#include "gossip/digest.h"
#include "gossip/gossip.h"

enum {
    WANTED_MAX = 8, /* A reply to a query about a name lists at most this many generations. */
    LARGE_BYTES = 1400, /* IP may fragment a datagram that is larger than this. */
    /* The maximum size of a V1 message whose digest, delta and cluster name are all empty. */
    EMPTY_MESSAGE_BYTES = GOSSIP_HEADER_BYTES + 1 + 2 + GOSSIP_TRAILER_MAX_BYTES,
};

void gossip_sending_init(struct gossip_sending *s)
{
    *s = (struct gossip_sending){.datagram = xmalloc(GOSSIP_DATAGRAM_BYTES),
            .span_bytes = {GOSSIP_SMALL_BYTES, 2 * (size_t)GOSSIP_SMALL_BYTES}};
}

void gossip_sending_close(struct gossip_sending *s)
{
    free(s->datagram);
    *s = (struct gossip_sending){.datagram = NULL};
}

/* --- messages ----------------------------------------------------------- */

/* Begins a message whose size, including the trailer, is at most `limit_bytes`. */
static void begin_message(
        struct gossip *g, enum gossip_version version, enum gossip_type type, size_t limit_bytes)
{
    size_t trailer_bytes = g->options.is_plain ? 0 : (size_t)GOSSIP_TRAILER_MAX_BYTES;

    g->sending.span = bytes_of(NULL, 0);
    g->encoder.limit_bytes = limit_bytes - trailer_bytes;
    gossip_encode_begin(&g->encoder, version, type,
            type == GOSSIP_SYN ? g->options.cluster : bytes_of(NULL, 0), g->sending.datagram);
}

static struct bytes finish_message(struct gossip *g, struct gossip_trailer *trailer)
{
    struct bytes message = gossip_encode_finish(&g->encoder);
    struct writer w = writer_of(g->sending.datagram, GOSSIP_DATAGRAM_BYTES);

    if (g->options.is_plain) {
        return message;
    }
    trailer->cluster_hash = g->cluster_hash;
    w.size = message.size;
    gossip_trailer_encode(&w, trailer);
    assert(!w.failed);
    return writer_bytes(&w);
}

/* Returns the message if it fits into a small datagram, and otherwise its first fragment. */
static struct bytes split_if_large(struct gossip *g, struct bytes message, const struct addr *to)
{
    struct bytes datagram = message;

    if (message.size > GOSSIP_SMALL_BYTES) {
        gossip_split_begin(&g->sending.split, message);
        g->sending.split_to = *to;
        (void)gossip_split_next(&g->sending.split, &datagram);
    }
    return datagram;
}

/* --- digests ------------------------------------------------------------ */

/* A digest normally lists every member that gossip_digest_lists accepts. If they do not all fit
 * into the message, they are selected by priority: this node, the receiver, other live members, and
 * finally dead members. Each digest starts where the previous digest stopped, so that every member
 * is listed within a few rounds. If a member is omitted, the receiver assumes that this node lacks
 * all of that member's entries and sends them, which is wasteful but correct.
 *
 * A V1 digest is compressed, so its size is not known in advance. It is first written with all
 * members. If that overflows, it is written again with only as many as would fit uncompressed. */

static bool write_entry(struct gossip *g, const struct gossip_member *m)
{
    const struct gossip_digest_entry entry = gossip_digest_entry_of(m);

    return gossip_encode_digest_entry(&g->encoder, &entry);
}

enum priority {
    PRIORITY_SELF,
    PRIORITY_RECEIVER,
    PRIORITY_LIVE,
    PRIORITY_REST,
    PRIORITIES,
};

static enum priority priority_of(const struct gossip_member *m, const struct addr *to)
{
    if (m->is_self) {
        return PRIORITY_SELF;
    }
    if (!m->is_live) {
        return PRIORITY_REST;
    }
    return addr_equal(&m->id.addr, to) ? PRIORITY_RECEIVER : PRIORITY_LIVE;
}

/* Marks the members of one priority for the digest, starting at index `digest_rotation`, until
 * `room_bytes` is used up. Returns the number of table positions visited before the room ran out,
 * or the size of the table if all members fit. */
static size_t select_priority(struct gossip *g, const struct addr *to, enum priority priority,
        size_t room_bytes, size_t *bytes)
{
    size_t count = g->members.count;

    for (size_t i = 0; i < count; i++) {
        struct gossip_member *m = g->members.list[(g->digest_rotation + i) % count];

        if (priority_of(m, to) != priority || !gossip_digest_lists(&g->members, m)) {
            continue;
        }
        if (*bytes + gossip_digest_entry_bytes(&m->id) > room_bytes) {
            return i;
        }
        *bytes += gossip_digest_entry_bytes(&m->id);
        m->is_selected = true;
    }
    return count;
}

/* Selects the members for a digest. If not all fit, the next digest starts with the first member
 * that was left out. */
static void select_members(struct gossip *g, const struct addr *to, size_t room_bytes)
{
    size_t count = g->members.count;
    size_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        g->members.list[i]->is_selected = false;
    }
    for (int priority = 0; priority < PRIORITIES; priority++) {
        size_t passed = select_priority(g, to, (enum priority)priority, room_bytes, &bytes);

        if (passed < count) {
            g->digest_rotation = (g->digest_rotation + passed) % count;
            return;
        }
    }
}

/* Writes the digest entries of the selected members. Returns false if an entry does not fit. */
static bool write_selected(struct gossip *g)
{
    for (size_t i = 0; i < g->members.count; i++) {
        const struct gossip_member *m = g->members.list[i];

        if (m->is_selected && !write_entry(g, m)) {
            return false;
        }
    }
    return true;
}

static void write_digest(struct gossip *g, const struct addr *to)
{
    struct gossip_encoder *e = &g->encoder;
    size_t room_bytes = gossip_encode_digest_room(e);
    size_t rotation = g->digest_rotation;
    bool fits;

    select_members(g, to, e->version == GOSSIP_V0 ? room_bytes : (size_t)GOSSIP_PLAIN_MAX_BYTES);
    fits = write_selected(g);
    if (!fits) {
        gossip_encode_begin(e, e->version, e->type, e->cluster, e->out.data);
        g->digest_rotation = rotation;
        select_members(g, to, room_bytes);
        fits = write_selected(g);
    }
    assert(fits);
}

/* --- whole messages ----------------------------------------------------- */

/* Writes the delta of a reply. Returns true if it is not empty. */
static bool write_delta(struct gossip *g)
{
    return gossip_encode_delta(&g->encoder) >= GOSSIP_DELTA_MIN_BUDGET_BYTES &&
           gossip_delta_write(&g->ranking, &g->encoder);
}

static struct bytes write_whole_reply(struct gossip *g)
{
    struct gossip_reply *r = &g->sending.reply;

    r->is_due = false;
    begin_message(g, r->version, r->type, GOSSIP_DATAGRAM_BYTES);
    if (r->type == GOSSIP_BAD_CLUSTER) {
        return gossip_encode_finish(&g->encoder);
    }
    if (r->type == GOSSIP_SYN_ACK) {
        write_digest(g, &r->to);
    }
    (void)write_delta(g);
    return finish_message(g, &r->trailer);
}

/* True if this address belongs to the current generation of some node. */
static bool is_current_address(const struct gossip *g, const struct addr *addr)
{
    const struct gossip_member *m = gossip_versions_member(&g->versions, addr);

    return m != NULL && gossip_members_newest(&g->members, m->id.node_id) == m;
}

static void count_syn(struct gossip *g, enum gossip_version version, const struct addr *to)
{
    const struct gossip_member *m = gossip_versions_member(&g->versions, to);

    g->counters.sent_syns[version]++;
    if (m != NULL && m->is_live) {
        gossip_reach_syn_sent(&g->reach);
    }
}

static struct bytes write_whole_syn(
        struct gossip *g, enum gossip_version version, const struct addr *to)
{
    struct gossip_trailer trailer = {.reaches_start = true,
            .reaches_end = true,
            .is_misaddressed = !is_current_address(g, to)};
    struct bytes message;

    count_syn(g, version, to);
    begin_message(g, version, GOSSIP_SYN, GOSSIP_DATAGRAM_BYTES);
    write_digest(g, to);
    message = finish_message(g, &trailer);
    if (message.size > LARGE_BYTES && gossip_versions_large_syn(&g->versions, to)) {
        g->too_large = *to;
    }
    return message;
}

/* --- room in a small datagram -------------------------------------------- */

/* Updates the estimate of how many uncompressed digest bytes fit into a small datagram.
 * `message_bytes` is the size of a message that was built with the current estimate. The estimate
 * is scaled so that the next message fills 31/32 of a datagram. */
static void estimate_room(struct gossip *g, enum gossip_version version, size_t message_bytes)
{
    const size_t full_bytes = GOSSIP_SMALL_BYTES - GOSSIP_SMALL_BYTES / 32;
    size_t *room_bytes = &g->sending.span_bytes[version];

    *room_bytes = *room_bytes * full_bytes / message_bytes;
}

/* --- replies in spans --------------------------------------------------- */

/* Advances `r->next` to the next member that belongs in the reply's digest. These are the members
 * on which the two nodes disagree. Returns false if there is none. */
static bool seek_digest_entry(const struct gossip *g, struct gossip_reply *r)
{
    while (r->next < r->end &&
            !(g->members.list[r->next]->is_selected &&
                    gossip_digest_lists(&g->members, g->members.list[r->next]))) {
        r->next++;
    }
    return r->next < r->end;
}

/* Writes the digest entries of the members that the peer asked about by name. Returns true if it
 * wrote any. */
static bool write_wanted(struct gossip *g, struct gossip_reply *r)
{
    bool any = false;

    for (size_t i = r->wanted; i < r->wanted_end; i++) {
        struct gossip_member *m = g->members.list[i];

        if (gossip_digest_lists(&g->members, m) && write_entry(g, m)) {
            m->is_selected = false;
            any = true;
        }
    }
    r->wanted = r->wanted_end;
    return any;
}

/* Writes the digest entries of the members from index `*next` up to `end`, and returns how many it
 * wrote. A reply lists only the selected members. After `count_min` entries, writing stops at an
 * uncompressed size of `room_bytes`. `*next` is left at the first member that did not fit. */
static size_t write_entries(
        struct gossip *g, size_t *next, size_t end, size_t room_bytes, size_t count_min)
{
    bool lists_all = g->encoder.type == GOSSIP_SYN;
    size_t count = 0;
    size_t bytes = 0;

    for (; *next < end; (*next)++) {
        const struct gossip_member *m = g->members.list[*next];

        if (!(lists_all || m->is_selected) || !gossip_digest_lists(&g->members, m)) {
            continue;
        }
        bytes += gossip_digest_entry_bytes(&m->id);
        if ((bytes > room_bytes && count >= count_min) || !write_entry(g, m)) {
            break;
        }
        count++;
    }
    return count;
}

/* Begins the next datagram of a reply, and returns true if that datagram includes a digest. A reply
 * to a Syn consists of SynAcks until the whole digest has been sent. Any remaining KV entries
 * follow in Acks. */
static bool begin_reply(struct gossip *g, struct gossip_reply *r, size_t limit_bytes)
{
    bool has_digest = r->type == GOSSIP_SYN_ACK && (!r->has_started || seek_digest_entry(g, r));

    begin_message(g, r->version, has_digest ? GOSSIP_SYN_ACK : GOSSIP_ACK, limit_bytes);
    return has_digest;
}

/* Fills a small datagram with as many digest entries as fit after compression. If the result is too
 * large, it is encoded again with fewer entries, down to a single entry. */
static void write_full_digest(struct gossip *g, struct gossip_reply *r)
{
    const struct gossip_reply start = *r;
    size_t bytes;
    size_t count;

    do {
        *r = start;
        (void)begin_reply(g, r, GOSSIP_DATAGRAM_BYTES);
        (void)write_wanted(g, r);
        count = write_entries(g, &r->next, r->end, g->sending.span_bytes[r->version], 1);
        bytes = finish_message(g, &r->trailer).size;
        if (count > 1 && (bytes > GOSSIP_SMALL_BYTES || seek_digest_entry(g, r))) {
            estimate_room(g, r->version, bytes);
        }
    } while (count > 1 && bytes > GOSSIP_SMALL_BYTES);
}

/* Writes the next small datagram of a reply: digest entries first, and then KV entries. Returns
 * false if nothing was written because the next KV entry is too large. */
static bool write_small_reply(struct gossip *g, struct gossip_reply *r)
{
    const struct gossip_reply start = *r;
    bool any = false;

    if (begin_reply(g, r, GOSSIP_SMALL_BYTES)) {
        any = write_wanted(g, r);
        any |= write_entries(g, &r->next, r->end, SIZE_MAX, 1) > 0;
    }
    if (seek_digest_entry(g, r)) {
        *r = start;
        write_full_digest(g, r);
        return true;
    }
    any |= write_delta(g);
    return any || g->ranking.count == 0;
}

/* Writes a message that holds a single KV entry of any size. */
static void write_large_entry(struct gossip *g, struct gossip_reply *r)
{
    (void)begin_reply(g, r, GOSSIP_DATAGRAM_BYTES);
    (void)gossip_encode_delta(&g->encoder);
    gossip_delta_write_one(&g->ranking, &g->encoder);
}

static struct bytes write_reply(struct gossip *g)
{
    struct gossip_reply *r = &g->sending.reply;
    struct bytes message;
    bool has_more;

    if (!write_small_reply(g, r)) {
        write_large_entry(g, r);
    }
    r->has_started = true;
    has_more = seek_digest_entry(g, r) || g->ranking.count > 0;
    message = finish_message(g, &r->trailer);
    r->is_due = has_more && message.size + GOSSIP_SMALL_BYTES <= r->remaining_bytes;
    r->remaining_bytes -= r->is_due ? message.size : 0;
    if (has_more && !r->is_due) {
        r->trailer.has_more = true;
        message = finish_message(g, &r->trailer);
    }
    return split_if_large(g, message, &r->to);
}

/* Writes the first datagram of the reply to a compact Syn. Only this datagram has a compact digest;
 * any digest entries that do not fit follow in the full format. */
static struct bytes write_compact_reply(struct gossip *g)
{
    struct gossip_reply *r = &g->sending.reply;
    struct gossip_compact digest;

    r->next = gossip_digest_compact(&g->members, GOSSIP_SYN_ACK, r->next, r->end,
            (size_t)GOSSIP_SMALL_BYTES - EMPTY_MESSAGE_BYTES, &digest);
    begin_message(g, GOSSIP_V1, GOSSIP_SYN_ACK, GOSSIP_SMALL_BYTES - gossip_compact_bytes(&digest));
    (void)write_delta(g);
    r->has_started = true;
    r->is_due = seek_digest_entry(g, r) || g->ranking.count > 0;
    r->remaining_bytes -= GOSSIP_SMALL_BYTES;
    return gossip_compact_encode(&digest, g->sending.datagram, finish_message(g, &r->trailer).size);
}

/* --- Syns --------------------------------------------------------------- */

/* Writes a Syn with a full digest of as many members as fit after compression. Sets `*end` to the
 * index of the first member that is left out. */
static struct bytes write_fitting_span(struct gossip *g, const struct gossip_pending_syn *syn,
        struct gossip_trailer *trailer, size_t *end)
{
    size_t count_min = trailer->reaches_start ? 1 : 2;
    struct bytes message;
    size_t count;

    do {
        *end = syn->index;
        begin_message(g, syn->version, GOSSIP_SYN, GOSSIP_DATAGRAM_BYTES);
        count = write_entries(
                g, end, g->members.count, g->sending.span_bytes[syn->version], count_min);
        trailer->reaches_end = *end >= g->members.count;
        message = finish_message(g, trailer);
        if (count > count_min && (message.size > GOSSIP_SMALL_BYTES || !trailer->reaches_end)) {
            estimate_room(g, syn->version, message.size);
        }
    } while (count > count_min && message.size > GOSSIP_SMALL_BYTES);
    return message;
}

/* Like write_fitting_span, for a compact digest (gossip/digest.h). */
static struct bytes write_compact_span(struct gossip *g, const struct gossip_pending_syn *syn,
        struct gossip_trailer *trailer, size_t *end)
{
    size_t room_bytes = GOSSIP_SMALL_BYTES - g->options.cluster.size - EMPTY_MESSAGE_BYTES;
    struct gossip_compact digest;

    *end = gossip_digest_compact(
            &g->members, GOSSIP_SYN, syn->index, g->members.count, room_bytes, &digest);
    trailer->reaches_end = *end == g->members.count;
    begin_message(g, GOSSIP_V1, GOSSIP_SYN, GOSSIP_DATAGRAM_BYTES);
    return gossip_compact_encode(&digest, g->sending.datagram, finish_message(g, trailer).size);
}

/* Writes the Syn for the next span, which is a range of members (gossip/send.h). The first entry
 * repeats the last entry of the previous span, to mark the boundary. */
static struct bytes write_span(struct gossip *g, struct gossip_pending_syn *syn)
{
    struct gossip_trailer trailer = {.start_index = syn->index,
            .reaches_start = syn->index == 0,
            .is_misaddressed = syn->is_misaddressed};
    struct bytes message;
    size_t end;

    if (g->self->is_hidden && g->self->id.node_id.size <= GOSSIP_WANTED_MAX_BYTES) {
        trailer.wanted = g->self->id.node_id;
    }
    if (syn->wanted.size > 0) {
        trailer.wanted = syn->wanted;
    }
    if (syn->is_compact) {
        message = write_compact_span(g, syn, &trailer, &end);
    } else {
        message = write_fitting_span(g, syn, &trailer, &end);
    }
    if (!trailer.reaches_end) {
        syn->index = (uint32_t)end - 1;
        while (!gossip_digest_lists(&g->members, g->members.list[syn->index])) {
            syn->index--;
        }
    }
    syn->is_open = !trailer.reaches_end && !syn->is_single &&
                   message.size + GOSSIP_SMALL_BYTES <= syn->remaining_bytes;
    syn->remaining_bytes -= syn->is_open ? message.size : 0;
    if (!syn->is_single && !syn->is_open) {
        g->sending.rotation = trailer.reaches_end ? 0 : syn->index;
    }
    return message;
}

/* True for a Syn that is neither a probe about a suspected member (gossip/suspects.h) nor part of
 * an early round (gossip/early_rounds.h). Those two kinds are frequent and often sent to dead
 * nodes, so they must not affect the estimate of packet loss or trigger the fallback to V0. */
static bool is_regular(const struct gossip_pending_syn *syn)
{
    return syn->wanted.size == 0 && !syn->is_early;
}

static bool can_reuse_span(const struct gossip_sending *s, const struct gossip_pending_syn *syn)
{
    return s->span.size > 0 && syn->index == s->span_start.index &&
           syn->is_single == s->span_start.is_single &&
           syn->is_compact == s->span_start.is_compact &&
           syn->wanted.data == s->span_start.wanted.data &&
           syn->is_misaddressed == s->span_start.is_misaddressed &&
           syn->version == s->span_start.version &&
           syn->remaining_bytes == s->span_start.remaining_bytes;
}

static struct bytes next_span(struct gossip *g, struct gossip_pending_syn *syn)
{
    struct gossip_sending *s = &g->sending;
    const struct gossip_pending_syn start = *syn;

    if (is_regular(syn)) {
        count_syn(g, syn->version, &syn->to);
    }
    if (can_reuse_span(s, syn)) {
        *syn = s->span_end;
        syn->to = start.to;
        syn->is_early = start.is_early;
    } else {
        s->span = write_span(g, syn);
        s->span_start = start;
        s->span_end = *syn;
    }
    return split_if_large(g, s->span, &syn->to);
}

/* Chooses the member at which the first Syn's digest starts. If it is unknown whether the peer
 * supports spans (gossip/send.h), only one Syn is sent. That Syn's digest starts with this node, to
 * make sure that the peer learns of this node. */
static void choose_first_span(
        const struct gossip *g, struct gossip_pending_syn *syn, enum gossip_form form)
{
    if (form == GOSSIP_FORM_UNKNOWN) {
        syn->is_single = true;
        syn->index = (uint32_t)gossip_members_index(&g->members, &g->self->id);
    } else if (!syn->is_single && syn->index == 0) {
        syn->index = (uint32_t)g->sending.rotation;
    }
    if (syn->index >= g->members.count) {
        syn->index = 0;
    }
}

static struct bytes open_exchange(struct gossip *g, struct gossip_pending_syn *syn)
{
    enum gossip_form form =
            g->options.is_plain ? GOSSIP_FORM_WHOLE : gossip_versions_form(&g->versions, &syn->to);
    enum gossip_version version = gossip_versions_peek(&g->versions, &syn->to, g->members.now_ms);

    if (is_regular(syn)) {
        /* A node in passive mode (gossip/gossip.h) is looking for members that it does not know
         * yet. It needs full digests, because compact digests do not carry identities. */
        bool is_wanted = syn->is_compact && form == GOSSIP_FORM_SPANS && version == GOSSIP_V1 &&
                         !g->self->is_hidden;

        if (gossip_versions_count_syn(&g->versions, &syn->to, g->members.now_ms)) {
            g->unanswered = syn->to;
        }
        syn->is_compact =
                gossip_versions_choose_compact(&g->versions, &g->members, &syn->to, is_wanted);
    }
    if (form == GOSSIP_FORM_WHOLE) {
        return write_whole_syn(g, version, &syn->to);
    }
    choose_first_span(g, syn, form);
    syn->version = version;
    syn->is_misaddressed = !is_current_address(g, &syn->to);
    syn->remaining_bytes = GOSSIP_EXCHANGE_BYTES;
    return next_span(g, syn);
}

/* --- interface ---------------------------------------------------------- */

int gossip_send_syn(struct gossip *g, const struct gossip_pending_syn *syn)
{
    struct gossip_sending *s = &g->sending;

    if (s->pending_count == GOSSIP_PENDING_MAX) {
        g->counters.refused[GOSSIP_REFUSED_UNSENT]++;
        return ERR_FULL;
    }
    s->pending[s->pending_count++] = *syn;
    return 0;
}

/* Finds the members whose name is in the request's `wanted` field, and stores their index range in
 * the reply. Only the newest WANTED_MAX generations are included. */
static void find_wanted(
        const struct gossip *g, struct gossip_reply *r, const struct gossip_message *m)
{
    const struct gossip_id first = {.node_id = m->trailer.wanted};

    if (first.node_id.size == 0) {
        return;
    }
    r->wanted = gossip_members_index(&g->members, &first);
    r->wanted_end = r->wanted;
    while (r->wanted_end < g->members.count &&
            bytes_equal(g->members.list[r->wanted_end]->id.node_id, first.node_id)) {
        r->wanted_end++;
    }
    if (r->wanted_end - r->wanted > WANTED_MAX) {
        r->wanted = r->wanted_end - WANTED_MAX;
    }
}

void gossip_send_reply(struct gossip *g, const struct gossip_message *m, enum gossip_type type,
        const struct addr *to)
{
    struct gossip_reply *r = &g->sending.reply;

    *r = (struct gossip_reply){.is_due = true,
            .is_small = m->has_trailer && !g->options.is_plain,
            .request_form = m->digest_form,
            .type = type,
            .version = m->version,
            .to = *to,
            .remaining_bytes = GOSSIP_BURST_BYTES,
            .trailer = {.reaches_start = true,
                    .reaches_end = true,
                    .request_start_index = m->trailer.start_index,
                    .request_reaches_end = m->trailer.reaches_end}};
    if (type == GOSSIP_BAD_CLUSTER) {
        r->is_small = false;
        return;
    }
    if (m->digest_form == GOSSIP_DIGEST_MISMATCHED) {
        /* An empty reply tells the peer of the mismatch. */
        g->ranking.count = 0;
        return;
    }
    gossip_ranking_compare(&g->ranking, type, &g->members, m, &g->prng);
    g->ranking.prefixes_keys = !m->has_trailer && !g->options.is_plain;
    g->ranking.keeps_unsent = r->is_small;
    r->next = g->ranking.first;
    r->end = type == GOSSIP_SYN_ACK ? g->ranking.end : r->next;
    r->trailer.start_index = (uint32_t)r->next;
    r->trailer.is_in_sync =
            type == GOSSIP_SYN_ACK && g->ranking.count == 0 && gossip_early_may_confirm(g, m, to);
    find_wanted(g, r, m);
    r->is_due = type == GOSSIP_SYN_ACK || !r->is_small || g->ranking.count > 0;
}

void gossip_send_discard(struct gossip *g)
{
    if (g->sending.reply.is_due) {
        g->counters.refused[GOSSIP_REFUSED_UNSENT]++;
        g->sending.reply.is_due = false;
    }
    g->sending.span = bytes_of(NULL, 0);
    g->sending.split.message = bytes_of(NULL, 0);
    g->sending.split.next = 0;
}

static bool next_reply(struct gossip *g, struct addr *to, struct bytes *datagram)
{
    struct gossip_reply *r = &g->sending.reply;

    if (!r->is_due) {
        return false;
    }
    *to = r->to;
    if (!r->is_small) {
        *datagram = write_whole_reply(g);
    } else if (r->type == GOSSIP_SYN_ACK && r->request_form != GOSSIP_DIGEST_FULL &&
               !r->has_started) {
        *datagram = write_compact_reply(g);
    } else {
        *datagram = write_reply(g);
    }
    return true;
}

static bool next_syn(struct gossip *g, struct addr *to, struct bytes *datagram)
{
    struct gossip_sending *s = &g->sending;
    struct gossip_pending_syn syn = s->pending[0];

    if (s->pending_count == 0) {
        return false;
    }
    *to = syn.to;
    *datagram = syn.is_open ? next_span(g, &syn) : open_exchange(g, &syn);
    array_remove(s->pending, &s->pending_count, 0, 1, sizeof(*s->pending));
    if (syn.is_open) {
        s->pending[s->pending_count++] = syn;
    }
    return true;
}

bool gossip_send_next(struct gossip *g, struct addr *to, struct bytes *datagram)
{
    struct gossip_sending *s = &g->sending;

    *to = s->split_to;
    return gossip_split_next(&s->split, datagram) || next_reply(g, to, datagram) ||
           next_syn(g, to, datagram);
}
