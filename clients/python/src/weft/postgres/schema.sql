-- The tables and functions of Weft's PostgreSQL workers. They are created in the first schema of
-- the search path. This script also upgrades existing tables, while their workers are running.
-- docs/reference/postgres.md explains how they are used.
--
-- No row is updated more than a few times, and every search starts from a known key. A long
-- transaction elsewhere in the database, which keeps deleted rows from being removed, therefore
-- does not slow the workers down.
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

DO $$ BEGIN
    ALTER TABLE weft_batches ALTER records SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
    -- The server was built without lz4, and uses its default compression.
END $$;

-- Records which table this script has upgraded. Restoring a dump of an earlier release replaces
-- that table, so the next worker runs the script again.
CREATE TABLE IF NOT EXISTS weft_upgrade (batches regclass PRIMARY KEY);
GRANT SELECT ON weft_upgrade TO PUBLIC;
DELETE FROM weft_upgrade;
INSERT INTO weft_upgrade VALUES ('weft_batches');

-- A generated migration drops every table that has no model. This view makes it fail, and appears
-- in the error. It depends on no table that pg_restore --clean drops for a dump of release 0.6.
CREATE OR REPLACE VIEW weft_tables_hold_records_so_exclude_them_from_migrations AS
    SELECT count(*) FROM weft_upgrade;

-- Storing -----------------------------------------------------------------------------------------

-- Returns the lower bound of all searches for batches.
CREATE OR REPLACE FUNCTION weft_oldest(stage_ text) RETURNS bigint STABLE
LANGUAGE plpgsql AS $$ BEGIN
    RETURN coalesce(
        (SELECT oldest FROM weft_commits WHERE stage = stage_ ORDER BY epoch DESC LIMIT 1), 0);
END $$;

CREATE OR REPLACE FUNCTION weft_has_insert(worker_ bigint, number_ bigint) RETURNS boolean
STABLE LANGUAGE plpgsql AS $$ BEGIN
    RETURN number_ = 0
        OR EXISTS (SELECT FROM weft_inserts WHERE worker = worker_ AND number >= number_);
END $$;

-- Chooses whether the transaction waits for the disk and for synchronous replicas. It also limits
-- how long a sink that is frozen in the middle of the transaction can hold up other sinks.
CREATE OR REPLACE FUNCTION weft_begin_write(is_durable boolean) RETURNS void
LANGUAGE plpgsql AS $$ BEGIN
    SET LOCAL idle_in_transaction_session_timeout = '10s';
    IF NOT is_durable THEN
        SET LOCAL synchronous_commit = off;
    ELSIF current_setting('synchronous_commit') <> 'remote_apply' THEN
        SET LOCAL synchronous_commit = on;
    END IF;
END $$;

-- Inserts one part of a batch. `previous` is the number of the worker's latest successful insert.
-- Returns false if the worker must first check the stage again.
CREATE OR REPLACE FUNCTION weft_store(stage_ text, history_ text, epoch_ bigint, cut_ text,
    attachment_ bigint, part_ integer, parts_ integer, header_ bytea, records_ bytea,
    worker_ bigint, previous bigint, number_ bigint) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    is_allowed boolean;
BEGIN
    PERFORM weft_begin_write(true);
    LOOP
        SELECT history = history_ AND NOT is_stopped INTO is_allowed
            FROM weft_stages WHERE stage = stage_;
        EXIT WHEN FOUND;
        INSERT INTO weft_stages VALUES (stage_, history_) ON CONFLICT DO NOTHING;
    END LOOP;
    IF NOT is_allowed OR NOT weft_has_insert(worker_, previous) THEN
        RETURN false;
    END IF;
    IF part_ = 0 THEN
        INSERT INTO weft_inserts VALUES (worker_, number_);
    END IF;
    INSERT INTO weft_batches
        VALUES (stage_, epoch_, cut_, attachment_, part_, parts_, history_, header_, records_);
    RETURN true;
END $$;

-- Records that a cut is committed. Returns false if the stage belongs to another history.
--
-- All rows of this epoch and of earlier committed epochs were inserted before the cut was decided,
-- so the oldest row that exists now is a valid bound. A row of a later epoch would not be one,
-- because a mark that belongs to no commit can carry a higher epoch than rows that are yet to come.
CREATE OR REPLACE FUNCTION weft_record_commit(stage_ text, history_ text, epoch_ bigint, cut_ text)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint := weft_oldest(stage_);
BEGIN
    IF NOT EXISTS (SELECT FROM weft_stages WHERE stage = stage_ AND history = history_) THEN
        RETURN false;
    END IF;
    -- If a crash undoes this transaction, a worker asks the cluster again.
    PERFORM weft_begin_write(false);
    INSERT INTO weft_commits VALUES (stage_, epoch_, cut_, least(epoch_,
        (SELECT epoch FROM weft_batches WHERE stage = stage_ AND epoch >= oldest_
         ORDER BY epoch LIMIT 1))) ON CONFLICT DO NOTHING;
    IF NOT FOUND AND EXISTS (
            SELECT FROM weft_commits WHERE stage = stage_ AND epoch = epoch_ AND cut <> cut_) THEN
        RAISE 'epoch % of stage % was committed with two different cuts', epoch_, stage_
            USING HINT = 'Two copies of one cluster are using this database. Stop one of them.';
    END IF;
    RETURN true;
END $$;

-- Deletes the rows of a cut that the given history has aborted.
CREATE OR REPLACE FUNCTION weft_record_abort(stage_ text, history_ text, epoch_ bigint, cut_ text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM weft_begin_write(false);
    DELETE FROM weft_batches
        WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_ AND history = history_
        AND NOT EXISTS (
            SELECT FROM weft_commits WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_);
END $$;

-- Returns what a sink needs to know about its stage, after stopping the stage if the database has
-- lost the worker's latest insert. Each item of `unresolved` is "EPOCH CUT HISTORY".
--
-- Batches are added at one end of the backlog and removed at the other, so the sink remembers what
-- lies between. The epochs are divided into ranges of 128. The survey reads the oldest range and
-- those from `from_epoch` on. Each row of `ranges` is a first epoch, its batches, and their bytes.
CREATE OR REPLACE FUNCTION weft_survey_from(stage_ text, own_history text, worker_ bigint,
    previous bigint, from_epoch bigint,
    OUT history_ text, OUT is_stopped_ boolean, OUT epoch_ bigint, OUT cut_ text,
    OUT batches bigint, OUT bytes bigint, OUT age double precision, OUT first_epoch bigint,
    OUT failed_ bigint, OUT unresolved text[], OUT head bigint, OUT ranges bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint;
BEGIN
    IF NOT weft_has_insert(worker_, previous) THEN
        PERFORM weft_begin_write(true);
        INSERT INTO weft_stages VALUES (stage_, own_history, true)
            ON CONFLICT (stage) DO UPDATE SET is_stopped = true;
    END IF;
    SELECT epoch, cut, oldest INTO epoch_, cut_, oldest_
        FROM weft_commits WHERE stage = stage_ ORDER BY epoch DESC LIMIT 1;
    SELECT history, is_stopped INTO history_, is_stopped_ FROM weft_stages WHERE stage = stage_;
    SELECT count(*) INTO failed_ FROM weft_failed WHERE stage = stage_;
    SELECT min(epoch) INTO head
        FROM weft_batches WHERE stage = stage_ AND epoch >= coalesce(oldest_, 0);
    WITH pending AS MATERIALIZED (
        SELECT epoch, cut, history, part, octet_length(records) AS size,
            (SELECT recorded FROM weft_commits c
             WHERE c.stage = stage_ AND c.epoch = b.epoch AND c.cut = b.cut) AS recorded
        FROM (SELECT * FROM weft_batches WHERE stage = stage_ AND epoch BETWEEN head AND head | 127
              UNION ALL SELECT * FROM weft_batches WHERE stage = stage_ AND head IS NOT NULL
                  AND epoch >= greatest(from_epoch, (head | 127) + 1)) b)
    SELECT count(*) FILTER (WHERE part = 0), coalesce(sum(size), 0),
        coalesce(extract(epoch FROM now() - min(recorded)), 0), min(epoch),
        ARRAY(SELECT concat_ws(' ', epoch, cut, history) FROM pending WHERE recorded IS NULL
              GROUP BY epoch, cut, history ORDER BY epoch LIMIT 100),
        ARRAY(SELECT ARRAY[epoch & ~127, count(*) FILTER (WHERE part = 0), sum(size)]
              FROM pending WHERE recorded IS NOT NULL GROUP BY epoch & ~127)
        INTO batches, bytes, age, first_epoch, unresolved, ranges
        FROM pending WHERE recorded IS NOT NULL;
END $$;

-- Deletes rows that are no longer needed. A batch below the bound is normally the late insert of a
-- worker that the cluster had already given up, so its cut was aborted. If its cut is committed, it
-- was restored after later batches, and the stage is stopped.
CREATE OR REPLACE FUNCTION weft_sweep(stage_ text, history_ text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint := weft_oldest(stage_);
BEGIN
    PERFORM weft_begin_write(false);
    WITH below AS MATERIALIZED (
        SELECT ctid AS row_, history, cut IS NOT DISTINCT FROM (
            SELECT cut FROM weft_commits WHERE stage = stage_ AND epoch = b.epoch) AS is_committed
        FROM weft_batches b WHERE stage = stage_ AND epoch < oldest_ FOR UPDATE SKIP LOCKED),
    restored AS (SELECT FROM below WHERE is_committed),
    stopped AS (UPDATE weft_stages SET is_stopped = true
                WHERE stage = stage_ AND EXISTS (TABLE restored))
    DELETE FROM weft_batches WHERE NOT EXISTS (TABLE restored)
        AND ctid = ANY (ARRAY(SELECT row_ FROM below WHERE history = history_));
    DELETE FROM weft_commits WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weft_commits WHERE stage = stage_ AND epoch < oldest_
        AND epoch <> ALL (ARRAY(
            SELECT DISTINCT epoch FROM weft_batches WHERE stage = stage_ AND epoch < oldest_))
        FOR UPDATE SKIP LOCKED));
    DELETE FROM weft_inserts WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weft_inserts i WHERE inserted < now() - interval '30 days'
        OR number < (SELECT max(number) FROM weft_inserts WHERE worker = i.worker)
        FOR UPDATE SKIP LOCKED));
END $$;

-- Ends the transactions that have held a batch for too long, and returns their number.
CREATE OR REPLACE FUNCTION weft_end_overdue(stage_ text, seconds double precision) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint := weft_oldest(stage_);
    holders xid[] := ARRAY(SELECT xmax FROM weft_batches WHERE stage = stage_ AND epoch = (
        SELECT min(epoch) FROM weft_batches WHERE stage = stage_ AND epoch >= oldest_));
BEGIN
    -- Only the user who has logged in may see and end that user's other sessions.
    SET LOCAL ROLE NONE;
    RETURN (SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
        WHERE usename = session_user AND xact_start < now() - make_interval(secs => seconds)
        AND backend_xid = ANY (holders));
END $$;

-- Processing --------------------------------------------------------------------------------------

-- A transaction that has claimed records can commit only after weft_finish. The user's function
-- therefore cannot commit a part of its work.
CREATE OR REPLACE FUNCTION weft_guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF current_setting('weft.transaction') <> 'finished' THEN
        RAISE 'only Weft may commit the transaction of a batch' USING ERRCODE = 'WF001';
    END IF;
    RETURN NULL;
END $$;

DROP TRIGGER IF EXISTS weft_guard ON weft_batches;
DROP TRIGGER IF EXISTS weft_guard ON weft_failed;
CREATE CONSTRAINT TRIGGER weft_guard AFTER DELETE OR UPDATE ON weft_batches
    INITIALLY DEFERRED FOR EACH ROW
    WHEN (current_setting('weft.transaction', true) = 'open') EXECUTE FUNCTION weft_guard();
CREATE CONSTRAINT TRIGGER weft_guard AFTER DELETE ON weft_failed INITIALLY DEFERRED FOR EACH ROW
    WHEN (current_setting('weft.transaction', true) = 'open') EXECUTE FUNCTION weft_guard();
ALTER TABLE weft_batches ENABLE ALWAYS TRIGGER weft_guard;
ALTER TABLE weft_failed ENABLE ALWAYS TRIGGER weft_guard;

-- Arms the guard, and makes the server end the transaction within ten seconds if the worker's
-- machine vanishes.
CREATE OR REPLACE FUNCTION weft_open() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    SET LOCAL weft.transaction = 'open';
    SET LOCAL tcp_keepalives_idle = 5;
    SET LOCAL tcp_keepalives_interval = 1;
    SET LOCAL tcp_keepalives_count = 4;
    SET LOCAL tcp_user_timeout = 9000;
END $$;

-- Locks a committed batch of the oldest epoch, if possible that of the `preferred` attachment. It
-- stops waiting for other workers when the transaction is `patience_ms` old, or at most twice that.
-- `state` is one of these:
--
--     taken        the other results describe the batch
--     empty        the stage has no rows
--     unresolved   the oldest row's cut is not known to be committed
--     locked       other workers are still processing the oldest epoch
--     stopped      the stage is stopped
CREATE OR REPLACE FUNCTION weft_lock_batch(stage_ text, preferred bigint, must_be_whole boolean,
    is_exclusive boolean, patience_ms integer,
    OUT state text, OUT epoch_ bigint, OUT cut_ text, OUT attachment_ bigint, OUT parts_ integer,
    OUT transaction_ text) LANGUAGE plpgsql SET lock_timeout = 0 AS $$
DECLARE
    tables integer := 'weft_batches'::regclass::oid::integer;
    oldest_ bigint;
    committed_cut text;
BEGIN
    PERFORM weft_open();
    state := 'locked';
    epoch_ := 0;
    -- The function's SET clause restores the user's timeout afterwards.
    PERFORM set_config('lock_timeout', patience_ms::text, true);
    BEGIN
        IF is_exclusive THEN
            PERFORM pg_advisory_xact_lock(tables, hashtext(stage_));
        ELSE
            PERFORM pg_advisory_xact_lock_shared(tables, hashtext(stage_));
        END IF;
        -- The first of these locks excludes weft_take_failed.
        LOCK TABLE weft_failed, weft_batches IN ROW EXCLUSIVE MODE;
    EXCEPTION WHEN lock_not_available OR query_canceled THEN
        RETURN;
    END;
    LOOP
        IF EXISTS (SELECT FROM weft_stages WHERE stage = stage_ AND is_stopped) THEN
            state := 'stopped';
            EXIT;
        END IF;
        -- One snapshot must show both that the epoch is the oldest and that it is committed.
        oldest_ := weft_oldest(stage_);
        SELECT epoch, cut,
            (SELECT cut FROM weft_commits c WHERE c.stage = stage_ AND c.epoch = b.epoch)
            INTO epoch_, cut_, committed_cut
            FROM weft_batches b WHERE stage = stage_ AND epoch >= oldest_ ORDER BY epoch LIMIT 1;
        IF NOT FOUND OR cut_ IS DISTINCT FROM committed_cut THEN
            state := CASE WHEN FOUND THEN 'unresolved' ELSE 'empty' END;
            EXIT;
        END IF;

        SELECT attachment, parts INTO attachment_, parts_ FROM weft_batches
            WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_ AND part = 0
            AND NOT (must_be_whole AND next_part + next_byte > 0)
            ORDER BY attachment = preferred DESC LIMIT 1 FOR UPDATE SKIP LOCKED;
        IF FOUND THEN
            state := 'taken';
            transaction_ := pg_current_xact_id();
            RETURN;
        END IF;

        -- Wait for the other workers. The exception undoes the lock.
        EXIT WHEN clock_timestamp() - now() NOT BETWEEN '0' AND patience_ms * interval '1ms';
        BEGIN
            PERFORM FROM weft_batches WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_
                AND part = 0 AND NOT (must_be_whole AND next_part + next_byte > 0)
                LIMIT 1 FOR UPDATE;
            IF must_be_whole AND NOT FOUND THEN
                PERFORM pg_sleep(0.05) FROM weft_batches WHERE stage = stage_ AND epoch = epoch_
                    AND next_part + next_byte > 0 LIMIT 1;
            END IF;
            RAISE SQLSTATE 'WF000';
        EXCEPTION
            WHEN SQLSTATE 'WF000' THEN NULL;
            WHEN lock_not_available OR query_canceled THEN EXIT;
        END;
    END LOOP;
    -- A worker that freezes now must not keep the lock on its stage.
    SET LOCAL idle_in_transaction_session_timeout = '10s';
END $$;

-- Locks a batch and arms the guard. Also returns the batch's progress, and its records if they are
-- small enough to travel as text.
CREATE OR REPLACE FUNCTION weft_claim(stage_ text, preferred bigint, is_exclusive boolean,
    patience_ms integer,
    OUT state text, OUT epoch_ bigint, OUT cut_ text, OUT attachment_ bigint, OUT parts_ integer,
    OUT transaction_ text, OUT part_ integer, OUT byte_ integer, OUT header_ bytea,
    OUT records_ bytea, OUT pid integer) LANGUAGE plpgsql AS $$ BEGIN
    SELECT * INTO state, epoch_, cut_, attachment_, parts_, transaction_
        FROM weft_lock_batch(stage_, preferred, false, is_exclusive, patience_ms);
    IF state = 'taken' THEN
        UPDATE weft_batches SET next_byte = next_byte WHERE stage = stage_ AND epoch = epoch_
            AND cut = cut_ AND attachment = attachment_ AND part = 0
            RETURNING next_part, next_byte, header, pg_backend_pid(), CASE
                WHEN next_part + next_byte = 0 AND octet_length(records) <= 131072 THEN records END
            INTO STRICT part_, byte_, header_, pid, records_;
    END IF;
END $$;

-- Locks and returns up to 1 MiB of the batches that follow a claimed batch, without skipping any.
CREATE OR REPLACE FUNCTION weft_claim_following(stage_ text, claimed_epoch bigint,
    claimed_attachment bigint, header_ bytea, count_ integer)
RETURNS TABLE (epoch_ bigint, cut_ text, attachment_ bigint, records_ bytea) LANGUAGE plpgsql AS $$
DECLARE
    room integer := 1 << 20;
    committed_cut text;
BEGIN
    FOR epoch_, cut_, attachment_, committed_cut IN
        SELECT epoch, cut, attachment,
            (SELECT cut FROM weft_commits c WHERE c.stage = stage_ AND c.epoch = b.epoch)
        FROM weft_batches b WHERE stage = stage_ AND epoch >= claimed_epoch
        AND (epoch, attachment) <> (claimed_epoch, claimed_attachment) ORDER BY epoch LIMIT count_
    LOOP
        SELECT records INTO records_ FROM weft_batches WHERE stage = stage_ AND epoch = epoch_
            AND cut = cut_ AND cut_ = committed_cut AND attachment = attachment_ AND parts = 1
            AND next_byte = 0 AND header = header_ AND octet_length(records) <= room
            FOR UPDATE SKIP LOCKED;
        EXIT WHEN NOT FOUND;
        room := room - octet_length(records_);
        RETURN NEXT;
    END LOOP;
END $$;

-- Records that a claimed batch is processed up to a position, and deletes it at its end.
CREATE OR REPLACE FUNCTION weft_consume(stage_ text, epoch_ bigint, cut_ text, attachment_ bigint,
    parts_ integer, part_ integer, byte_ integer) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF part_ = parts_ THEN
        DELETE FROM weft_batches
            WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_ AND attachment = attachment_;
    ELSE
        UPDATE weft_batches SET next_part = part_, next_byte = byte_ WHERE stage = stage_
            AND epoch = epoch_ AND cut = cut_ AND attachment = attachment_ AND part = 0;
    END IF;
    IF NOT FOUND THEN
        RAISE 'the claimed batch is no longer visible' USING ERRCODE = 'WF001';
    END IF;
END $$;

-- Deletes and returns the next failed record. No batch is processed until the transaction ends,
-- because a batch may contain the same key.
CREATE OR REPLACE FUNCTION weft_take_failed(
    stage_ text, after bigint, OUT id_ bigint, OUT epoch_ bigint,
    OUT header_ bytea, OUT record_ bytea, OUT transaction_ text) LANGUAGE plpgsql AS $$ BEGIN
    PERFORM weft_open();
    LOCK TABLE weft_failed IN SHARE ROW EXCLUSIVE MODE;
    DELETE FROM weft_failed WHERE stage = stage_
        AND id = (SELECT min(id) FROM weft_failed WHERE stage = stage_ AND id > after)
        RETURNING id, epoch, header, record INTO id_, epoch_, header_, record_;
    transaction_ := pg_current_xact_id();
END $$;

-- Allows the commit, provided that the user's function has not begun another transaction.
CREATE OR REPLACE FUNCTION weft_finish(transaction_ text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF pg_current_xact_id_if_assigned()::text IS DISTINCT FROM transaction_ THEN
        RAISE 'only Weft may end the transaction of a batch' USING ERRCODE = 'WF001';
    END IF;
    SET LOCAL weft.transaction = 'finished';
END $$;

-- Raises the errors that deferred constraints would raise at the commit, and changes nothing.
CREATE OR REPLACE FUNCTION weft_check_constraints(transaction_ text) RETURNS void
LANGUAGE plpgsql AS $$ BEGIN
    PERFORM weft_finish(transaction_);
    SET CONSTRAINTS ALL IMMEDIATE;
    RAISE SQLSTATE 'WF000';
EXCEPTION WHEN SQLSTATE 'WF000' THEN NULL;
END $$;

-- For workers of release 0.5 ----------------------------------------------------------------------

CREATE OR REPLACE FUNCTION weft_survey(stage_ text, own_history text, worker_ bigint,
    previous bigint, OUT history_ text, OUT is_stopped_ boolean, OUT epoch_ bigint, OUT cut_ text,
    OUT batches bigint, OUT bytes bigint, OUT age double precision, OUT first_epoch bigint,
    OUT failed_ bigint, OUT unresolved text[]) LANGUAGE plpgsql AS $$ BEGIN
    SELECT * INTO history_, is_stopped_, epoch_, cut_, batches, bytes, age, first_epoch, failed_,
        unresolved FROM weft_survey_from(stage_, own_history, worker_, previous, 0);
END $$;

-- These workers know nothing of progress, so a half-processed batch counts as locked. The caller
-- has the records of the batch that `own_epoch` and `own_attachment` identify, so that batch is
-- deleted at once. The caller deletes any other batch with weft_take_part.
CREATE OR REPLACE FUNCTION weft_take(stage_ text, own_epoch bigint, own_attachment bigint,
    OUT state text, OUT epoch_ bigint, OUT cut_ text, OUT attachment_ bigint, OUT parts_ integer,
    OUT transaction_ text) LANGUAGE plpgsql AS $$ BEGIN
    SELECT * INTO state, epoch_, cut_, attachment_, parts_, transaction_
        FROM weft_lock_batch(stage_, own_attachment, true, false, 500);
    IF state = 'taken' AND (epoch_, attachment_) = (own_epoch, own_attachment) THEN
        DELETE FROM weft_batches
            WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_ AND attachment = attachment_;
    END IF;
END $$;

CREATE OR REPLACE FUNCTION weft_take_part(stage_ text, epoch_ bigint, cut_ text, attachment_ bigint,
    part_ integer, OUT header_ bytea, OUT records_ bytea) LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM weft_batches WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_
        AND attachment = attachment_ AND part = part_
        RETURNING header, records INTO STRICT header_, records_;
END $$;

-- A call of weft_take that began before the upgrade still runs the earlier code, and may lock a
-- half-processed batch. Its first deletion then fails with a temporary error.
CREATE OR REPLACE FUNCTION weft_guard_progress() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF EXISTS (SELECT FROM weft_batches WHERE stage = OLD.stage AND epoch = OLD.epoch
               AND cut = OLD.cut AND attachment = OLD.attachment AND next_part + next_byte > 0) THEN
        RAISE 'the batch is half processed' USING ERRCODE = 'serialization_failure';
    END IF;
    RETURN OLD;
END $$;

CREATE OR REPLACE TRIGGER weft_guard_progress BEFORE DELETE ON weft_batches FOR EACH ROW
    WHEN (current_setting('weft.transaction', true) = 'open')
    EXECUTE FUNCTION weft_guard_progress();

-- Turns the rest of each half-processed batch that nobody holds into a whole batch. The new
-- attachment keeps a worker from mistaking it for the copy in its memory.
CREATE OR REPLACE FUNCTION weft_make_whole(stage_ text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    half record;
BEGIN
    FOR half IN SELECT epoch, cut, attachment, next_part, next_byte,
            hashtextextended(gen_random_uuid()::text, 0) AS renamed
        FROM weft_batches WHERE stage = stage_ AND next_part + next_byte > 0 FOR UPDATE SKIP LOCKED
    LOOP
        DELETE FROM weft_batches WHERE stage = stage_ AND epoch = half.epoch AND cut = half.cut
            AND attachment = half.attachment AND part < half.next_part;
        UPDATE weft_batches SET attachment = half.renamed, next_part = 0, next_byte = 0,
            part = part - half.next_part, parts = parts - half.next_part, records = CASE part
                WHEN half.next_part THEN substr(records, half.next_byte + 1) ELSE records END
            WHERE stage = stage_ AND epoch = half.epoch AND cut = half.cut
            AND attachment = half.attachment;
    END LOOP;
END $$;

-- For operators -----------------------------------------------------------------------------------

-- Lets the workers start again after the database was restored.
CREATE OR REPLACE FUNCTION weft_resume(stage_ text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    first_epoch bigint := (SELECT min(epoch) FROM weft_batches
                           JOIN weft_commits USING (stage, epoch, cut) WHERE stage = stage_);
BEGIN
    UPDATE weft_commits SET oldest = first_epoch WHERE stage = stage_ AND oldest > first_epoch;
    IF FOUND THEN
        RAISE WARNING 'the restored records of stage % are processed out of order', stage_;
    END IF;
    UPDATE weft_stages SET is_stopped = false WHERE stage = stage_;
    IF NOT FOUND THEN
        RAISE 'this database has no stage %', stage_;
    END IF;
END $$;

-- Releases a stage from its cluster, so that a cluster with another history can use it. Returns the
-- number of rows that were discarded because their outcome was unknown.
CREATE OR REPLACE FUNCTION weft_reset(stage_ text) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    history_ text;
    last_committed bigint;
    blocker record;
    discarded bigint;
BEGIN
    DELETE FROM weft_stages WHERE stage = stage_ RETURNING history INTO history_;
    IF NOT FOUND THEN
        RAISE 'this database has no stage %', stage_;
    END IF;
    SELECT max(epoch) INTO last_committed
        FROM weft_batches JOIN weft_commits USING (stage, epoch, cut) WHERE stage = stage_;
    SELECT epoch, cut, history INTO blocker
        FROM weft_batches LEFT JOIN weft_commits USING (stage, epoch, cut)
        WHERE stage = stage_ AND recorded IS NULL
        AND epoch BETWEEN weft_oldest(stage_) AND last_committed ORDER BY epoch LIMIT 1;
    IF FOUND THEN
        RAISE 'stage % has committed batches after a batch whose outcome is unknown', stage_
            USING HINT = format('Run SELECT weft_record_commit(%1$L, %2$L, %3$s, %4$L) to keep '
                'that batch, or SELECT weft_record_abort(%1$L, %5$L, %3$s, %4$L) to discard it. '
                'Then start a worker.', stage_, history_, blocker.epoch, blocker.cut,
                blocker.history);
    ELSIF last_committed IS NOT NULL THEN
        RAISE 'stage % still has committed batches', stage_
            USING HINT = 'Start a worker, which processes them before it reports its error.';
    END IF;
    DELETE FROM weft_commits WHERE stage = stage_;
    DELETE FROM weft_batches WHERE stage = stage_;
    GET DIAGNOSTICS discarded = ROW_COUNT;
    RETURN discarded;
END $$;

-- The tables are nearly empty whenever they are analyzed, so the planner would scan them whole,
-- including all deleted rows that an old snapshot keeps alive.
DO $$ DECLARE name text; BEGIN
    FOREACH name IN ARRAY '{weft_store, weft_record_commit, weft_record_abort, weft_survey_from,
            weft_sweep, weft_end_overdue, weft_lock_batch, weft_claim, weft_claim_following,
            weft_consume, weft_take, weft_take_part, weft_guard_progress}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET enable_seqscan = off SET enable_bitmapscan = off '
                       'SET jit = off SET plan_cache_mode = force_generic_plan', name);
    END LOOP;
END $$;

COMMIT;
