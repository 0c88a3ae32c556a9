-- The functions with which a sink stores batches, records their outcomes, and surveys them.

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

-- Ends those of the given transactions that are too old, and returns their number.
CREATE OR REPLACE FUNCTION weft_terminate(holders xid[], seconds double precision) RETURNS bigint
LANGUAGE plpgsql AS $$ BEGIN
    -- Only the user who has logged in may see and end that user's other sessions.
    SET LOCAL ROLE NONE;
    RETURN (SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
        WHERE usename = session_user AND xact_start < now() - make_interval(secs => seconds)
        AND backend_xid = ANY (holders));
END $$;

-- Ends the transactions that have held a batch for too long, and returns their number.
CREATE OR REPLACE FUNCTION weft_end_overdue(stage_ text, seconds double precision) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    oldest_ bigint := weft_oldest(stage_);
BEGIN
    RETURN weft_terminate(ARRAY(SELECT xmax FROM weft_batches WHERE stage = stage_ AND epoch = (
        SELECT min(epoch) FROM weft_batches WHERE stage = stage_ AND epoch >= oldest_)), seconds);
END $$;
