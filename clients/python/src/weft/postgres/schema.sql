-- The tables and functions of Weft's PostgreSQL workers. They are created in the first schema of
-- the search path. docs/reference/postgres.md explains how they are used.
--
-- No row is updated in normal operation, and every search starts from a known key. A long
-- transaction elsewhere in the database, which keeps deleted rows from being removed, therefore
-- does not slow the workers down.
BEGIN;

-- This table comes first, so that workers that start at the same time wait for each other here.
CREATE TABLE weft_format (version integer NOT NULL);
INSERT INTO weft_format VALUES (1);

CREATE TABLE weft_stages (
    stage text COLLATE "C" PRIMARY KEY,
    history text NOT NULL,  -- Only the cluster with this history may store batches.
    is_stopped boolean NOT NULL DEFAULT false  -- The database has lost batches.
);

-- The records that one attachment of a worker has received for one cut.
CREATE TABLE weft_batches (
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
CREATE TABLE weft_commits (
    stage text COLLATE "C",
    epoch bigint,
    cut text COLLATE "C" NOT NULL,
    oldest bigint NOT NULL,  -- All committed batches before this epoch have been processed.
    recorded timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (stage, epoch)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500);

-- Each worker counts its inserts, so that it notices if the database has lost one.
CREATE TABLE weft_inserts (
    worker bigint,
    number bigint,
    inserted timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (worker, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500);

-- The records that were set aside because the user's function failed on them.
CREATE TABLE weft_failed (
    stage text COLLATE "C",
    id bigint GENERATED ALWAYS AS IDENTITY,
    epoch bigint NOT NULL,
    header bytea NOT NULL,
    record bytea NOT NULL,
    error text NOT NULL,
    failed timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (stage, id)
);

DO $$ BEGIN
    ALTER TABLE weft_batches ALTER records SET COMPRESSION lz4;
EXCEPTION WHEN feature_not_supported THEN
    -- The server was built without lz4, and uses its default compression.
END $$;

-- Storing -----------------------------------------------------------------------------------------

-- Returns the lower bound of all searches for batches.
CREATE FUNCTION weft_oldest(stage_ text) RETURNS bigint STABLE LANGUAGE plpgsql AS $$ BEGIN
    RETURN coalesce(
        (SELECT oldest FROM weft_commits WHERE stage = stage_ ORDER BY epoch DESC LIMIT 1), 0);
END $$;

CREATE FUNCTION weft_has_insert(worker_ bigint, number_ bigint) RETURNS boolean
STABLE LANGUAGE plpgsql AS $$ BEGIN
    RETURN number_ = 0
        OR EXISTS (SELECT FROM weft_inserts WHERE worker = worker_ AND number >= number_);
END $$;

-- Chooses whether the transaction waits for the disk and for synchronous replicas. It also limits
-- how long a sink that is frozen in the middle of the transaction can hold up other sinks.
CREATE FUNCTION weft_begin_write(is_durable boolean) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    SET LOCAL idle_in_transaction_session_timeout = '10s';
    IF NOT is_durable THEN
        SET LOCAL synchronous_commit = off;
    ELSIF current_setting('synchronous_commit') <> 'remote_apply' THEN
        SET LOCAL synchronous_commit = on;
    END IF;
END $$;

-- Inserts one part of a batch. `previous` is the number of the worker's latest successful insert.
-- Returns false if the worker must first check the stage again.
CREATE FUNCTION weft_store(stage_ text, history_ text, epoch_ bigint, cut_ text,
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
CREATE FUNCTION weft_record_commit(stage_ text, history_ text, epoch_ bigint, cut_ text)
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
CREATE FUNCTION weft_record_abort(stage_ text, history_ text, epoch_ bigint, cut_ text)
RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM weft_begin_write(false);
    DELETE FROM weft_batches
        WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_ AND history = history_
        AND NOT EXISTS (
            SELECT FROM weft_commits WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_);
END $$;

-- Returns what a sink needs to know about its stage, after stopping the stage if the database has
-- lost the worker's latest insert. Each item of `unresolved` is "EPOCH CUT HISTORY".
CREATE FUNCTION weft_survey(stage_ text, own_history text, worker_ bigint, previous bigint,
    OUT history_ text, OUT is_stopped_ boolean, OUT epoch_ bigint, OUT cut_ text,
    OUT batches bigint, OUT bytes bigint, OUT age double precision, OUT first_epoch bigint,
    OUT failed_ bigint, OUT unresolved text[]) LANGUAGE plpgsql AS $$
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
    WITH pending AS MATERIALIZED (
        SELECT epoch, cut, history, part, octet_length(records) AS size,
            (SELECT recorded FROM weft_commits c
             WHERE c.stage = stage_ AND c.epoch = b.epoch AND c.cut = b.cut) AS recorded
        FROM weft_batches b WHERE stage = stage_ AND epoch >= coalesce(oldest_, 0))
    SELECT count(*) FILTER (WHERE part = 0), coalesce(sum(size), 0),
        coalesce(extract(epoch FROM now() - min(recorded)), 0), min(epoch),
        ARRAY(SELECT concat_ws(' ', epoch, cut, history) FROM pending WHERE recorded IS NULL
              GROUP BY epoch, cut, history ORDER BY epoch LIMIT 100)
        INTO batches, bytes, age, first_epoch, unresolved FROM pending WHERE recorded IS NOT NULL;
END $$;

-- Deletes rows that are no longer needed. A batch below the bound is the late insert of a worker
-- that the cluster had already given up, so its cut was aborted.
CREATE FUNCTION weft_sweep(stage_ text, history_ text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint := weft_oldest(stage_);
BEGIN
    PERFORM weft_begin_write(false);
    DELETE FROM weft_batches WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weft_batches WHERE stage = stage_ AND epoch < oldest_
        AND history = history_ FOR UPDATE SKIP LOCKED));
    DELETE FROM weft_commits WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weft_commits WHERE stage = stage_ AND epoch < oldest_
        FOR UPDATE SKIP LOCKED));
    DELETE FROM weft_inserts WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weft_inserts i WHERE inserted < now() - interval '30 days'
        OR number < (SELECT max(number) FROM weft_inserts WHERE worker = i.worker)
        FOR UPDATE SKIP LOCKED));
END $$;

-- Ends the transactions that have held a batch for too long, and returns their number.
CREATE FUNCTION weft_end_overdue(stage_ text, seconds double precision) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint := weft_oldest(stage_);
BEGIN
    RETURN (SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
        WHERE usename = session_user AND xact_start < now() - make_interval(secs => seconds)
        AND backend_xid = ANY (ARRAY(
            SELECT xmax FROM weft_batches WHERE stage = stage_ AND epoch = (
                SELECT min(epoch) FROM weft_batches WHERE stage = stage_ AND epoch >= oldest_))));
END $$;

-- Processing --------------------------------------------------------------------------------------

-- A transaction that has deleted records can commit only after weft_finish. The user's function
-- therefore cannot commit a part of its work.
CREATE FUNCTION weft_guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    IF current_setting('weft.transaction') <> 'finished' THEN
        RAISE 'only Weft may commit the transaction of a batch' USING ERRCODE = 'WF001';
    END IF;
    RETURN NULL;
END $$;

CREATE CONSTRAINT TRIGGER weft_guard AFTER DELETE ON weft_batches INITIALLY DEFERRED FOR EACH ROW
    WHEN (current_setting('weft.transaction', true) = 'open') EXECUTE FUNCTION weft_guard();
CREATE CONSTRAINT TRIGGER weft_guard AFTER DELETE ON weft_failed INITIALLY DEFERRED FOR EACH ROW
    WHEN (current_setting('weft.transaction', true) = 'open') EXECUTE FUNCTION weft_guard();
ALTER TABLE weft_batches ENABLE ALWAYS TRIGGER weft_guard;
ALTER TABLE weft_failed ENABLE ALWAYS TRIGGER weft_guard;

-- Arms the guard, and makes the server end the transaction within ten seconds if the worker's
-- machine vanishes.
CREATE FUNCTION weft_open() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    SET LOCAL weft.transaction = 'open';
    SET LOCAL tcp_keepalives_idle = 5;
    SET LOCAL tcp_keepalives_interval = 1;
    SET LOCAL tcp_keepalives_count = 4;
    SET LOCAL tcp_user_timeout = 9000;
END $$;

-- Locks a committed batch of the oldest epoch. The caller has the records of the batch that
-- `own_epoch` and `own_attachment` identify, so that batch is preferred, and is deleted at once.
-- The caller deletes any other batch with weft_take_part. `state` is one of these:
--
--     taken        the other results describe the batch
--     empty        the stage has no rows
--     unresolved   the oldest row's cut is not known to be committed
--     locked       other workers are still processing the oldest epoch
--     stopped      the stage is stopped
CREATE FUNCTION weft_take(stage_ text, own_epoch bigint, own_attachment bigint,
    OUT state text, OUT epoch_ bigint, OUT cut_ text, OUT attachment_ bigint, OUT parts_ integer,
    OUT transaction_ text) LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint;
    committed_cut text;
BEGIN
    PERFORM weft_open();
    LOCK TABLE weft_failed IN ROW EXCLUSIVE MODE;  -- This excludes weft_take_failed.
    FOR attempt IN 1..3 LOOP
        IF EXISTS (SELECT FROM weft_stages WHERE stage = stage_ AND is_stopped) THEN
            state := 'stopped';
            RETURN;
        END IF;
        -- One snapshot must show both that the epoch is the oldest and that it is committed.
        oldest_ := weft_oldest(stage_);
        SELECT epoch, cut,
            (SELECT cut FROM weft_commits c WHERE c.stage = stage_ AND c.epoch = b.epoch)
            INTO epoch_, cut_, committed_cut
            FROM weft_batches b WHERE stage = stage_ AND epoch >= oldest_ ORDER BY epoch LIMIT 1;
        IF NOT FOUND OR cut_ IS DISTINCT FROM committed_cut THEN
            state := CASE WHEN FOUND THEN 'unresolved' ELSE 'empty' END;
            RETURN;
        END IF;

        SELECT attachment, parts INTO attachment_, parts_ FROM weft_batches
            WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_ AND part = 0
            ORDER BY attachment = own_attachment DESC LIMIT 1 FOR UPDATE SKIP LOCKED;
        IF FOUND THEN
            IF (epoch_, attachment_) = (own_epoch, own_attachment) THEN
                DELETE FROM weft_batches WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_
                    AND attachment = attachment_;
            END IF;
            state := 'taken';
            transaction_ := pg_current_xact_id();
            RETURN;
        END IF;

        -- Wait for the other workers. The exception undoes both the timeout and the lock.
        BEGIN
            SET LOCAL lock_timeout = '500ms';
            PERFORM FROM weft_batches WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_
                AND part = 0 LIMIT 1 FOR UPDATE;
            RAISE SQLSTATE 'WF000';
        EXCEPTION
            WHEN SQLSTATE 'WF000' THEN NULL;
            WHEN lock_not_available THEN EXIT;
        END;
    END LOOP;
    state := 'locked';
END $$;

CREATE FUNCTION weft_take_part(stage_ text, epoch_ bigint, cut_ text, attachment_ bigint,
    part_ integer, OUT header_ bytea, OUT records_ bytea) LANGUAGE plpgsql AS $$ BEGIN
    DELETE FROM weft_batches WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_
        AND attachment = attachment_ AND part = part_
        RETURNING header, records INTO STRICT header_, records_;
END $$;

-- Deletes and returns the next failed record. No batch is processed until the transaction ends,
-- because a batch may contain the same key.
CREATE FUNCTION weft_take_failed(stage_ text, after bigint, OUT id_ bigint, OUT epoch_ bigint,
    OUT header_ bytea, OUT record_ bytea, OUT transaction_ text) LANGUAGE plpgsql AS $$ BEGIN
    PERFORM weft_open();
    LOCK TABLE weft_failed IN SHARE ROW EXCLUSIVE MODE;
    DELETE FROM weft_failed WHERE stage = stage_
        AND id = (SELECT min(id) FROM weft_failed WHERE stage = stage_ AND id > after)
        RETURNING id, epoch, header, record INTO id_, epoch_, header_, record_;
    transaction_ := pg_current_xact_id();
END $$;

-- Allows the commit, provided that the user's function has not begun another transaction.
CREATE FUNCTION weft_finish(transaction_ text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    IF pg_current_xact_id_if_assigned()::text IS DISTINCT FROM transaction_ THEN
        RAISE 'only Weft may end the transaction of a batch' USING ERRCODE = 'WF001';
    END IF;
    SET LOCAL weft.transaction = 'finished';
END $$;

-- Raises the errors that deferred constraints would raise at the commit, and changes nothing.
CREATE FUNCTION weft_check_constraints(transaction_ text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    PERFORM weft_finish(transaction_);
    SET CONSTRAINTS ALL IMMEDIATE;
    RAISE SQLSTATE 'WF000';
EXCEPTION WHEN SQLSTATE 'WF000' THEN NULL;
END $$;

-- For operators -----------------------------------------------------------------------------------

-- Lets the workers start again after the database has lost batches.
CREATE FUNCTION weft_resume(stage_ text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    UPDATE weft_stages SET is_stopped = false WHERE stage = stage_;
    IF NOT FOUND THEN
        RAISE 'this database has no stage %', stage_;
    END IF;
END $$;

-- Releases a stage from its cluster, so that a cluster with another history can use it. Returns the
-- number of rows that were discarded because their outcome was unknown.
CREATE FUNCTION weft_reset(stage_ text) RETURNS bigint LANGUAGE plpgsql AS $$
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
    FOREACH name IN ARRAY '{weft_store, weft_record_commit, weft_record_abort, weft_survey,
                            weft_sweep, weft_end_overdue, weft_take, weft_take_part}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET enable_seqscan = off SET enable_bitmapscan = off '
                       'SET jit = off SET plan_cache_mode = force_generic_plan', name);
    END LOOP;
END $$;

COMMIT;
