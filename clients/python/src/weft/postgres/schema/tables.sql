-- The tables and functions of Weft's PostgreSQL workers. They are created in the first schema of
-- the search path. This script also upgrades existing tables, while their workers are running.
-- docs/sources-and-sinks/postgres.md explains how they are used.
--
-- Outside weft_keys, no row is updated more than a few times, and every search starts from a known
-- key. A long transaction elsewhere in the database, which keeps deleted rows from being removed,
-- therefore hardly slows the workers down.
BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL client_min_messages = warning;

DO $$ BEGIN
    -- Workers that start at the same time wait for each other here.
    PERFORM pg_advisory_xact_lock(hashtext('weft'), 0);
    PERFORM set_config('search_path', relnamespace::regnamespace::text, true)
        FROM pg_class WHERE oid = to_regclass('weft_format');
END $$;

-- While this script waits for a table, no batch can be stored.
SET LOCAL lock_timeout = '500ms';

CREATE TABLE IF NOT EXISTS weft_format (version integer NOT NULL);
INSERT INTO weft_format SELECT 1 WHERE NOT EXISTS (SELECT FROM weft_format);

CREATE TABLE IF NOT EXISTS weft_stages (
    stage text COLLATE "C" PRIMARY KEY,
    history text NOT NULL,  -- Only the cluster with this history may store batches.
    is_stopped boolean NOT NULL DEFAULT false  -- The database was restored.
);

-- The records that one attachment of a worker has received for one cut.
CREATE TABLE IF NOT EXISTS weft_batches (
    stage text COLLATE "C",
    epoch bigint,
    cut text COLLATE "C",
    attachment bigint,
    part integer,
    parts integer NOT NULL,
    history text NOT NULL,
    header bytea NOT NULL,  -- The CSV header, or no bytes.
    records bytea NOT NULL,  -- Each record follows its length, which has 32 bits, little-endian.
    PRIMARY KEY (stage, epoch, cut, attachment, part)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500,
        toast.autovacuum_vacuum_scale_factor = 0, toast.autovacuum_vacuum_threshold = 500);

-- The cuts that the cluster has committed. The latest row of a stage is never deleted.
CREATE TABLE IF NOT EXISTS weft_commits (
    stage text COLLATE "C",
    epoch bigint,
    cut text COLLATE "C" NOT NULL,
    oldest bigint NOT NULL,  -- All committed batches before this epoch have been processed.
    recorded timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (stage, epoch)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500);

-- Each worker counts its inserts, so that it notices if the database has lost one.
CREATE TABLE IF NOT EXISTS weft_inserts (
    worker bigint,
    number bigint,
    inserted timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (worker, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500);

-- The records that were set aside because the user's function failed on them.
CREATE TABLE IF NOT EXISTS weft_failed (
    stage text COLLATE "C",
    id bigint GENERATED ALWAYS AS IDENTITY,
    epoch bigint NOT NULL,
    header bytea NOT NULL,
    record bytea NOT NULL,
    error text NOT NULL,
    failed timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (stage, id)
);

-- The tables of release 0.5 lack these columns. The id tells the tables from those of another
-- database. Part 0 of a batch holds the position of the first record that has not been processed.
ALTER TABLE weft_format ADD IF NOT EXISTS id uuid NOT NULL DEFAULT gen_random_uuid();
LOCK TABLE weft_failed, weft_batches;  -- Workers lock them in this order too.
ALTER TABLE weft_batches ADD IF NOT EXISTS next_part integer NOT NULL DEFAULT 0,
    ADD IF NOT EXISTS next_byte integer NOT NULL DEFAULT 0;
-- The tables of release 0.6 lack the record's key, which is NULL unless it had a queue.
ALTER TABLE weft_failed ADD IF NOT EXISTS key uuid;

DO $$ BEGIN
    ALTER TABLE weft_batches ALTER records SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
    -- The server was built without lz4, and uses its default compression.
END $$;

-- Records which table this script has upgraded. Restoring a dump of an earlier release replaces
-- that table, so the next worker runs the script again. The tables of release 0.7 have revision 1.
CREATE TABLE IF NOT EXISTS weft_upgrade (batches regclass PRIMARY KEY);
ALTER TABLE weft_upgrade ADD IF NOT EXISTS revision integer NOT NULL DEFAULT 1;
GRANT SELECT ON weft_upgrade TO PUBLIC;
DO $$ BEGIN
    IF EXISTS (SELECT FROM weft_upgrade WHERE batches <> 'weft_batches'::regclass)
            AND to_regclass('weft_queue') IS NOT NULL THEN
        IF EXISTS (SELECT FROM weft_queue) THEN
            RAISE 'a restore has left queued records behind' USING ERRCODE = 'WF002', HINT =
                'To return to the dump''s state, run: TRUNCATE weft_queue, weft_keys, weft_queue_sizes';
        END IF;
    END IF;
END $$;
DELETE FROM weft_upgrade;
INSERT INTO weft_upgrade VALUES ('weft_batches', 3);

-- Earlier revisions have created these functions, and a trigger for the first one. Their function
-- weft_lock_batch is left in place, because dropping it would fail the calls that are waiting in it
-- for this script's locks.
DROP FUNCTION IF EXISTS weft_guard_progress CASCADE;
DROP FUNCTION IF EXISTS weft_take, weft_take_part, weft_make_whole, weft_survey,
    weft_claim_following, weft_released_name;

-- A generated migration drops every table that has no model. This view makes it fail, and appears
-- in the error. It depends on no table that pg_restore --clean drops for a dump of release 0.6.
CREATE OR REPLACE VIEW weft_tables_hold_records_so_exclude_them_from_migrations AS
    SELECT count(*) FROM weft_upgrade;
