/* The query: joins bids with their auctions, and sums them by seller and window.
 *
 * The input has the rows TIME,auction,ID,SELLER and TIME,bid,ID,PRICE. A bid joins every auction
 * with its id that began less than a minute earlier. The results have the form
 * WINDOW_START,SELLER,BIDS,TOTAL. query.h describes each public function. */
#include "query.h"

#include <err.h>
#include <inttypes.h>

#include "util.h"

/* A store of another version is refused, even if it names no executable. */
#ifndef QUERY_VERSION
#define QUERY_VERSION 1
#endif

#define AUCTION_MS 60000
#define WINDOW_MS 10000

/* Each kind of row has its own table. */
enum kind {
    AUCTION,
    BID,
    SUM
};

struct row {
    uint64_t kind;
    uint64_t time; /* For a sum, this is the start of its window. */
    union {
        struct {
            uint64_t id, seller;
        } auction;
        struct {
            uint64_t auction, price;
        } bid;
        struct {
            uint64_t seller, bids, total;
        } sum;
    };
};

const struct query_info query_info = {
        .version = QUERY_VERSION,
        .row_size = sizeof(struct row),
        .line_format = "TIME,auction,ID,SELLER or TIME,bid,ID,PRICE with unsigned 64-bit integers",
};

static bool parse_last_fields(const char *text, uint64_t *first, uint64_t *second)
{
    return scan_number(&text, first) && scan_text(&text, ",") && scan_number(&text, second) &&
           *text == '\0';
}

enum line_kind query_parse(const char *line, struct row *row)
{
    bool is_valid = false;

    if (!scan_number(&line, &row->time)) {
        return LINE_INVALID;
    }
    if (scan_text(&line, ",bid,")) {
        row->kind = BID;
        is_valid = parse_last_fields(line, &row->bid.auction, &row->bid.price);
    } else if (scan_text(&line, ",auction,")) {
        row->kind = AUCTION;
        is_valid = parse_last_fields(line, &row->auction.id, &row->auction.seller);
    }
    return is_valid ? LINE_ROW : LINE_INVALID;
}

uint64_t query_time(const struct row *row)
{
    return row->time;
}

uint64_t query_key(const struct row *row)
{
    if (row->kind == AUCTION) {
        return row->auction.id;
    }
    if (row->kind == BID) {
        return row->bid.auction;
    }
    return hash_number(row->time) + row->sum.seller;
}

static void add_to_sum(struct table *sums, const struct row *row)
{
    for (struct row *old = table_find(sums, query_key(row)); old;
            old = table_find_next(sums, old)) {
        if (old->time != row->time || old->sum.seller != row->sum.seller) {
            continue;
        }
        if (row->sum.total > UINT64_MAX - old->sum.total) {
            errx(1, "the total of seller %" PRIu64 " in window %" PRIu64 " exceeds 64 bits",
                    row->sum.seller, row->time);
        }
        old->sum.bids += row->sum.bids;
        old->sum.total += row->sum.total;
        return;
    }
    table_add(sums, row);
}

void query_add(struct table tables[QUERY_TABLES], const struct row *row)
{
    if (row->kind == SUM) {
        add_to_sum(&tables[SUM], row);
    } else {
        table_add(&tables[row->kind], row);
    }
}

static void join(struct table *auctions, const struct row *row, struct group *group)
{
    for (const struct row *match = table_find(auctions, row->bid.auction); match;
            match = table_find_next(auctions, match)) {
        if (match->time <= row->time && row->time < match->time + AUCTION_MS) {
            struct row joined = {
                    .kind = SUM,
                    .time = row->time - row->time % WINDOW_MS,
                    .sum = {.seller = match->auction.seller, .bids = 1, .total = row->bid.price},
            };

            group_send(group, &joined);
        }
    }
}

/* A bid waits until the watermark has passed it, because its auction may still be on the way. */
void query_advance(struct table tables[QUERY_TABLES], uint64_t watermark, struct group *group)
{
    struct table *bids = &tables[BID];

    for (const struct row *row = table_first(bids); row; row = table_next(bids, row)) {
        if (row->time < watermark) {
            join(&tables[AUCTION], row, group);
        }
    }
    table_expire(bids, 1, watermark);
    table_expire(&tables[AUCTION], AUCTION_MS, watermark);
}

void query_write_results(struct table tables[QUERY_TABLES], uint64_t watermark, FILE *results)
{
    struct table *sums = &tables[SUM];

    for (const struct row *row = table_first(sums); row; row = table_next(sums, row)) {
        if (row->time + WINDOW_MS <= watermark) {
            fprintf(results, "%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",%" PRIu64 "\n", row->time,
                    row->sum.seller, row->sum.bids, row->sum.total);
        }
    }
    table_expire(sums, WINDOW_MS, watermark);
}
