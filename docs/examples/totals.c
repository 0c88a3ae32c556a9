/* Adds up what each customer has ordered. Each order is counted exactly once.
 *
 *     cc totals.c $(pkg-config --cflags --libs weft sqlite3) -o totals */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft.h>

/* With SQLite's default setting, a power cut can undo the last transaction. */
static const char TABLES[] = "PRAGMA synchronous = EXTRA;"
                             "CREATE TABLE IF NOT EXISTS totals (customer TEXT "
                             "PRIMARY KEY, cents INT);"
                             "CREATE TABLE IF NOT EXISTS done (batch INT)";

static const char ADD[] = "INSERT INTO totals VALUES (?1, ?2) "
                          "ON CONFLICT (customer) DO UPDATE SET cents = cents + excluded.cents";

static void check(sqlite3 *db, int is_done)
{
    if (!is_done) {
        fprintf(stderr, "totals.db: %s\n", sqlite3_errmsg(db));
        exit(1);
    }
}

static void run(sqlite3 *db, const char *sql)
{
    check(db, sqlite3_exec(db, sql, NULL, NULL, NULL) == SQLITE_OK);
}

static sqlite3_stmt *prepare(sqlite3 *db, const char *sql)
{
    sqlite3_stmt *statement = NULL;

    check(db, sqlite3_prepare_v2(db, sql, -1, &statement, NULL) == SQLITE_OK);
    return statement;
}

/* No batch has the number 1. Unlike 0, it lets Weft notice that the database was emptied. */
static uint64_t last_batch(sqlite3 *db)
{
    sqlite3_stmt *last = prepare(db, "SELECT coalesce(max(batch), 1) FROM done");
    uint64_t number;

    check(db, sqlite3_step(last) == SQLITE_ROW);
    number = (uint64_t)sqlite3_column_int64(last, 0);
    sqlite3_finalize(last);
    return number;
}

/* An order is "id,customer,cents". */
static void add_order(sqlite3 *db, sqlite3_stmt *add, struct weft_record order)
{
    char customer[64];
    char text[256];
    char cents[32];

    snprintf(text, sizeof(text), "%.*s", (int)order.size, order.data);
    if (sscanf(text, "%*[^,],%63[^,],%31s", customer, cents) == 2) {
        sqlite3_bind_text(add, 1, customer, -1, SQLITE_TRANSIENT);
        sqlite3_bind_text(add, 2, cents, -1, SQLITE_TRANSIENT);
        check(db, sqlite3_step(add) == SQLITE_DONE);
        sqlite3_reset(add);
    }
}

/* Stores the totals and the batch's number in one transaction. */
static int add_batch(sqlite3 *db, sqlite3_stmt *add, struct weft_batches *batches, uint64_t number)
{
    struct weft_record order;
    char sql[64];
    int rc;

    run(db, "BEGIN");
    while ((rc = weft_batches_record(batches, &order)) == WEFT_OK) {
        add_order(db, add, order);
    }
    snprintf(sql, sizeof(sql), "INSERT INTO done VALUES (%llu)", (unsigned long long)number);
    run(db, sql);
    run(db, rc == WEFT_END ? "COMMIT" : "ROLLBACK");
    return rc == WEFT_END ? WEFT_OK : rc;
}

int main(void)
{
    struct weft_batches *batches;
    sqlite3_stmt *add;
    uint64_t number;
    sqlite3 *db;
    int rc;

    rc = sqlite3_open("totals.db", &db);
    check(db, rc == SQLITE_OK);
    sqlite3_busy_timeout(db, 5000); /* A commit waits for programs that read the totals. */
    run(db, TABLES);
    add = prepare(db, ADD);
    batches = weft_batches_open(NULL, "orders", 1, "orders.batches", last_batch(db));
    while ((rc = weft_batches_next(batches, &number)) == WEFT_OK &&
            (rc = add_batch(db, add, batches, number)) == WEFT_OK) {
    }
    if (rc != WEFT_END) {
        fprintf(stderr, "%s\n", weft_batches_error(batches));
    }
    weft_batches_close(batches);
    sqlite3_finalize(add);
    sqlite3_close(db);
    return rc == WEFT_END ? 0 : 1;
}
