"""How a PostgreSQL worker divides batches into calls, and keeps going when calls fail."""

from support.postgres_workers import SharedPostgresTest

NUMBERS = [str(number) for number in range(100)]
ONE_BATCH = "commit_interval=60, "  # Only the end of a source's input causes a commit.


class Calls(SharedPostgresTest):
    def sizes(self):
        """Returns the number of records in each committed call."""
        return [size for (size,) in self.postgres.query(
            "SELECT count(*) FROM lines GROUP BY xmin::text ORDER BY min(id)")]

    def test_calls_shrink_after_temporary_errors_and_grow_up_to_max_records(self):
        self.worker("""
            weft.postgres._pace.FIRST_BYTES = 1 << 20
            errors = [ConnectionError(), psycopg.errors.LockNotAvailable()]
            def function(batch, db):
                store(batch, db)
                if errors:
                    raise errors.pop()
            weft.postgres._pace.Pace._grow_at = property(lambda _: 0, lambda *_: None)""",
                    ONE_BATCH + "max_records=32, max_failed=5, temporary=(ConnectionError,)")
        self.send(NUMBERS)
        self.expect_lines(NUMBERS)
        self.assertEqual(self.sizes(), [8, 16, 32, 32, 12])

    def test_function_may_use_a_temporary_table_and_another_role(self):
        self.worker("""
            def function(batch, db):
                db.execute("CREATE TEMP TABLE incoming (n int) ON COMMIT DROP")
                db.execute("INSERT INTO incoming SELECT unnest(%s::int[])", (list(batch.text()),))
                store(batch, db)
                db.execute("SET LOCAL ROLE pg_monitor")""", "max_failed=5")
        self.send([*NUMBERS[:10], "bad", "worse", *NUMBERS[10:]])
        self.expect_lines(NUMBERS)
        self.assertEqual(self.count("weft_failed"), 2)

    def test_record_that_always_times_out_is_bad_unless_it_waits_for_a_lock(self):
        with self.postgres.connect(autocommit=False) as migration:
            migration.execute("LOCK lines")
            worker = self.worker("""
                weft.postgres._calls.TIME_LIMIT_S = 0.1
                def function(batch, db):
                    print("calling")
                    db.execute(f"SET LOCAL statement_timeout = {100 if b'slow' in batch else 3000}")
                    db.execute("SELECT pg_sleep(%s)", (60 * (b"slow" in batch),))
                    store(batch, db)""", "max_failed=5")
            self.send(["a"])
            self.wait_until("two calls have failed", lambda: worker.log().count("calling") >= 3)
        self.send(["slow", "b"])
        self.expect_lines("ab")
        self.assertEqual(self.postgres.query("SELECT record FROM weft_failed"), [(b"slow",)])

    def test_batch_timeout_halves_the_calls_of_a_user_with_another_role(self):
        self.postgres.query("CREATE ROLE owner; CREATE USER app PASSWORD 'word' IN ROLE owner; "
                            "ALTER ROLE app SET role = owner; GRANT ALL ON SCHEMA public TO owner; "
                            "GRANT ALL ON lines, lines_id_seq TO owner")
        worker = self.worker("""
            weft.postgres._pace.FIRST_BYTES = 1 << 20
            def function(batch, db):
                db.execute("SELECT pg_sleep(%s)", (600 * (len(list(batch)) > 50),))
                store(batch, db)""", ONE_BATCH + "batch_timeout=1",
                             database=self.postgres.url(user="app", password="word"))
        self.send(NUMBERS)
        self.expect_lines(NUMBERS)
        self.assertIn("longer than the batch_timeout", worker.log())

    def test_workers_that_share_rows_take_turns_after_a_deadlock(self):
        for locks in ((1, 2), (2, 1)):
            self.worker(f"""
                def function(batch, db):
                    db.execute("SET LOCAL deadlock_timeout = 50")
                    for lock in {locks}:
                        db.execute("SELECT pg_advisory_xact_lock(%s), pg_sleep(0.05)", (lock,))
                    store(batch, db)""", "max_records=5")
        self.expect_sinks(2)
        self.send(NUMBERS)
        self.wait_until("all are stored", lambda: self.count("weft_batches") == 0)
        self.assertCountEqual(self.lines(), NUMBERS)
        self.assertLessEqual(self.postgres.log().count("deadlock detected"), 2)

    def test_broken_function_keeps_storing_and_its_backlog_is_processed_in_few_calls(self):
        import weft
        worker = self.worker("""
            def function(batch, db):
                store(batch, db)
                db.execute("SELECT pg_sleep(0.02)")
                if not os.path.exists(f"{stage}.released"):
                    raise ValueError("not repaired")
            """, "on_error='retry'")
        lines = [f"{number:04}" for number in range(400)]
        with weft.connect(self.nodes[0].socket).source(self.name) as source:
            for line in lines:
                source.send(line)
                source.wait_for_commit(60)
        self.expect_report("ValueError: not repaired")
        self.assertIn("is retrying: ValueError: not repaired\nTraceback", worker.log())
        self.expect_metric("database_backlog_batches", 400)
        self.expect_metric("database_backlog_bytes", 3200)
        self.release()
        self.expect_lines(lines)
        self.assertGreater(max(self.sizes()), 1)
        self.expect_metric("database_backlog_batches", 0)

    def test_batch_that_is_restored_after_later_ones_stops_the_stage_and_stays(self):
        holder = self.holder(["old"])
        self.postgres.query("CREATE TABLE dump AS TABLE weft_batches")
        holder.kill()
        self.postgres.query("DELETE FROM weft_batches")
        worker = self.worker("weft.postgres._inbox.SWEEP_S = 0")
        self.send(["new"])
        self.expect_lines(["new"])
        self.wait_until("the old commit is gone", lambda: self.count("weft_commits") == 1)
        self.postgres.query("INSERT INTO weft_batches TABLE dump; "
                            "INSERT INTO weft_commits SELECT stage, epoch, cut, epoch FROM dump")
        self.expect_exit(worker, "out of order.*weft_resume")
        self.postgres.query(f"SELECT weft_resume('{self.name}')")
        self.worker()
        self.expect_lines(["new", "old"])
