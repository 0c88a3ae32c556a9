-- The functions with which a worker picks keys and consumes their queued records. They lock only
-- one key, because a lock on the stage or a table would make all calls wait for the longest one.
--
--                      ┌── more records ──┬── no more ──► empty ──► the row is deleted
--                      ▼                  │ success
--     a first record ► ready ─────────► picked ◄──────┬───────┐ after a pause
--                                         ├─ error ► failed   │
--                                         └─ no outcome ───► lost ── five times ──► parked
--
-- A pick postpones the key as if its call would fail, so a crash is recorded before it happens.

CREATE OR REPLACE FUNCTION weft_next_attempt(attempts_ integer) RETURNS timestamptz
LANGUAGE sql AS $$
    SELECT clock_timestamp()
        + least(2 ^ least(attempts_ - 1, 5), 25) * (1 + random() / 5) * interval '1s'
$$;

-- Deletes the records of a locked key up to an id, and puts the key at the end of the line.
CREATE OR REPLACE FUNCTION weft_consume_key(key_ uuid, done_ bigint, last_id bigint) RETURNS void
LANGUAGE plpgsql AS $$ BEGIN
    WITH consumed AS (DELETE FROM weft_queue WHERE key = key_ AND id > done_ AND id <= last_id
                      RETURNING stage, 4 + octet_length(record) AS size)
    INSERT INTO weft_queue_sizes SELECT min(stage), -count(*), -sum(size) FROM consumed
        HAVING count(*) > 0;
    IF NOT FOUND THEN
        RAISE 'the claimed records are no longer visible' USING ERRCODE = 'WF001';
    END IF;
    UPDATE weft_keys SET done = last_id, due = clock_timestamp(), pick = NULL, attempts = 0,
        exceptions = 0, losses = 0, error = NULL, failing_since = NULL, slow_since = NULL,
        state = CASE WHEN EXISTS (SELECT FROM weft_queue WHERE key = key_ AND id > last_id)
            THEN 'ready' ELSE 'empty' END
        WHERE key = key_;
END $$;

-- Moves the next record of a locked key to weft_failed. Returns false if that table has no room.
CREATE OR REPLACE FUNCTION weft_set_aside(key_ uuid, max_failed bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    k record;
    q record;
BEGIN
    SELECT * INTO k FROM weft_keys WHERE key = key_;
    IF max_failed > 0 THEN  -- Other keys may be competing for the last place.
        PERFORM pg_advisory_xact_lock('weft_failed'::regclass::oid::integer, hashtext(k.stage));
    END IF;
    SELECT * INTO q FROM weft_queue WHERE key = key_ AND id > k.done ORDER BY id LIMIT 1;
    IF NOT FOUND OR (max_failed IS NOT NULL
            AND (SELECT count(*) FROM weft_failed WHERE stage = k.stage) >= max_failed) THEN
        RETURN false;
    END IF;
    INSERT INTO weft_failed (stage, epoch, header, record, error, key)
        VALUES (k.stage, q.epoch, q.header, q.record, coalesce(k.error, 'set aside on request'),
                CASE WHEN k.name IS NOT NULL THEN key_ END);
    PERFORM weft_consume_key(key_, k.done, q.id);
    RETURN true;
END $$;

-- Finds the attempts that have left no outcome. The pause lets a worker that has only lost its
-- connection record the outcome. `running` lists the caller's own keys.
CREATE OR REPLACE FUNCTION weft_recover_keys(stage_ text, running uuid[], max_failed bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    k record;
BEGIN
    PERFORM weft_begin_write(false);
    -- Only a clock that was set back puts a key this far ahead.
    UPDATE weft_keys SET due = now() WHERE key = ANY (ARRAY(
        SELECT key FROM weft_keys WHERE stage = stage_
        AND state IN ('ready', 'picked', 'failed', 'lost')
        AND due > now() + interval '35s' FOR NO KEY UPDATE SKIP LOCKED));
    FOR k IN SELECT key, losses FROM weft_keys WHERE stage = stage_ AND state = 'picked'
        AND due <= now() AND key <> ALL (running) FOR NO KEY UPDATE SKIP LOCKED
    LOOP
        UPDATE weft_keys SET state = CASE WHEN losses < 4 THEN 'lost' ELSE 'parked' END,
            losses = losses + 1, due = now() + interval '0.5s',
            failing_since = coalesce(failing_since, now()),
            error = 'the worker has died or lost its connection during the call' || CASE
                WHEN losses < 4 THEN '' ELSE ' five times in a row, so it is not tried again' END
            WHERE key = k.key;
        IF k.losses >= 4 THEN
            PERFORM weft_set_aside(k.key, max_failed);
        END IF;
    END LOOP;
END $$;

-- Deletes the keys whose queues are empty. A worker that is adding a record holds a lock that
-- excludes FOR UPDATE, and the DELETE sees whatever was added before that lock was granted.
CREATE OR REPLACE FUNCTION weft_drop_empty_keys(stage_ text, from_ timestamptz) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    k record;
BEGIN
    FOR k IN SELECT key, done FROM weft_keys WHERE stage = stage_ AND state = 'empty'
        AND due >= from_ FOR NO KEY UPDATE SKIP LOCKED
    LOOP
        UPDATE weft_keys SET state = 'ready', due = clock_timestamp() WHERE key = k.key
            AND EXISTS (SELECT FROM weft_queue WHERE key = k.key AND id > k.done);
        CONTINUE WHEN FOUND;
        PERFORM FROM weft_keys WHERE key = k.key FOR UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        DELETE FROM weft_keys WHERE key = k.key
            AND NOT EXISTS (SELECT FROM weft_queue WHERE key = k.key AND id > k.done);
    END LOOP;
END $$;

-- Picks up to `count_` keys, and returns their former states. Up to `lost` lost keys come first,
-- then failed keys until there are `retries` of both, then the ready keys, and then further failed
-- keys. `hint` is the `due_` of an earlier ready key, below which the search would only find
-- deleted rows, or 0.
--
-- A throttled worker passes `is_probe`, and gets no further failed keys. Its oldest ready keys may
-- all be failing, so half of its searches begin at the newest key, and half at a random one.
CREATE OR REPLACE FUNCTION weft_pick(stage_ text, count_ integer, retries integer, lost integer,
    hint double precision, is_probe boolean)
RETURNS TABLE (key_ text, pick_ text, state_ text, due_ double precision) LANGUAGE plpgsql AS $$
DECLARE
    recent timestamptz := now() - interval '1s';  -- A key becomes visible a little after it is due.
    from_ timestamptz := least(to_timestamp(hint), recent);
    step integer;
    room integer;
    has_more_failed boolean := NOT is_probe;
    sample uuid;
    keys_ refcursor;
BEGIN
    SET LOCAL synchronous_commit = off;
    PERFORM weft_drop_empty_keys(stage_, CASE hint WHEN 0 THEN from_ ELSE recent END);
    IF EXISTS (SELECT FROM weft_stages WHERE stage = stage_ AND is_stopped) THEN
        RETURN;
    END IF;
    FOR step IN 1..4 LOOP
        state_ := (ARRAY['lost', 'failed', 'ready', 'failed'])[step];
        room := least(count_, (ARRAY[lost, retries, count_, count_])[step]);
        CONTINUE WHEN room <= 0 OR (step = 4 AND NOT has_more_failed);
        IF state_ <> 'ready' THEN
            OPEN keys_ FOR SELECT key, date_part('epoch', due) FROM weft_keys WHERE stage = stage_
                AND state = state_ AND due <= now() ORDER BY due FOR NO KEY UPDATE SKIP LOCKED;
        ELSIF is_probe THEN
            sample := CASE WHEN random() < 0.5 THEN gen_random_uuid() END;  -- Keys are hashes.
            from_ := coalesce((
                SELECT due FROM (SELECT stage, state, due FROM weft_keys WHERE key >= sample
                                 ORDER BY key LIMIT 100) k
                WHERE stage = stage_ AND state = 'ready' LIMIT 1), 'infinity');
            OPEN keys_ FOR SELECT key, hint FROM weft_keys WHERE stage = stage_ AND state = 'ready'
                AND due <= from_ ORDER BY due DESC FOR NO KEY UPDATE SKIP LOCKED;
        ELSE
            OPEN keys_ FOR SELECT key, date_part('epoch', due) FROM weft_keys WHERE stage = stage_
                AND state = 'ready' AND due >= from_ ORDER BY due FOR NO KEY UPDATE SKIP LOCKED;
        END IF;
        WHILE room > 0 LOOP
            FETCH keys_ INTO key_, due_;
            EXIT WHEN NOT FOUND;
            UPDATE weft_keys SET state = 'picked', pick = gen_random_uuid(),
                attempts = attempts + 1, due = weft_next_attempt(attempts + 1)
                WHERE key = key_::uuid RETURNING pick INTO pick_;
            RETURN NEXT;
            room := room - 1;
            count_ := count_ - 1;
            retries := retries - 1;
        END LOOP;
        CLOSE keys_;
        has_more_failed := has_more_failed AND (step <> 2 OR room = 0);
    END LOOP;
END $$;

-- Locks a picked key, and returns up to 16 MiB of its next records, which have one header. Returns
-- nothing if the pick is no longer the latest, or if weft_take_failed has a record of the key.
--
-- Another worker's search can lock the key for a moment, so this function waits for the lock.
CREATE OR REPLACE FUNCTION weft_claim_key(key_ uuid, pick_ uuid, count_ integer)
RETURNS TABLE (transaction_ text, pid integer, name_ bytea, done_ bigint, id_ bigint, epoch_ bigint,
    header_ bytea, record_ bytea) LANGUAGE plpgsql SET lock_timeout = '1s' AS $$
DECLARE
    room integer := 16 << 20;
    next_header bytea;
BEGIN
    PERFORM weft_open();
    SELECT name, done INTO name_, done_
        FROM weft_keys WHERE key = key_ AND pick = pick_ FOR NO KEY UPDATE;
    IF NOT FOUND OR NOT pg_try_advisory_xact_lock(uuid_hash_extended(key_, 0)) THEN
        RETURN;
    END IF;
    transaction_ := pg_current_xact_id();
    pid := pg_backend_pid();
    -- This arms the guard, and shows weft_end_overdue_keys who holds the key.
    UPDATE weft_queue SET epoch = epoch WHERE key = key_
        AND id = (SELECT id FROM weft_queue WHERE key = key_ AND id > done_ ORDER BY id LIMIT 1)
        RETURNING id, epoch, header, record INTO id_, epoch_, header_, record_;
    WHILE FOUND LOOP
        RETURN NEXT;
        count_ := count_ - 1;
        room := room - octet_length(record_);
        EXIT WHEN count_ = 0 OR room <= 0;
        SELECT id, header, record INTO id_, next_header, record_
            FROM weft_queue WHERE key = key_ AND id > id_ ORDER BY id LIMIT 1;
        EXIT WHEN next_header <> header_;
    END LOOP;
END $$;

-- Records the outcome of an attempt that has consumed nothing. `kind` is a value of Setback in
-- _key_calls.py, and the result is a value of Verdict.
CREATE OR REPLACE FUNCTION weft_fail_key(key_ uuid, pick_ uuid, kind text, error_ text,
    max_failed bigint, time_limit double precision) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    k record;
BEGIN
    SET LOCAL weft.transaction = 'finished';
    SELECT * INTO k FROM weft_keys WHERE key = key_ FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN CASE WHEN EXISTS (SELECT FROM weft_keys WHERE key = key_ AND pick = pick_)
            THEN 'locked' ELSE 'retry' END;
    ELSIF k.pick IS DISTINCT FROM pick_ THEN
        -- The attempt was taken for a crash, which it was not.
        UPDATE weft_keys SET losses = losses - 1 WHERE key = key_ AND losses > 0;
        RETURN 'retry';
    ELSIF kind = 'untried' THEN
        -- After an error the thread pauses, so a healthy key need not queue behind the failed ones.
        UPDATE weft_keys SET pick = NULL, attempts = attempts - 1, due = now() + interval '0.1s',
            losses = losses - (state <> 'picked')::integer, state = CASE
                WHEN NOT EXISTS (SELECT FROM weft_queue WHERE key = key_ AND id > k.done)
                THEN 'empty' WHEN losses > 0 THEN 'lost'
                WHEN attempts = 1 AND error_ <> '' THEN 'ready' ELSE 'failed' END
            WHERE key = key_;
        RETURN 'retry';
    END IF;
    UPDATE weft_keys SET state = 'failed', pick = NULL, due = weft_next_attempt(attempts),
        exceptions = exceptions + (kind = 'exception')::integer, losses = 0, error = error_,
        failing_since = coalesce(failing_since, now()),
        slow_since = CASE kind WHEN 'slow' THEN coalesce(slow_since, now()) END
        WHERE key = key_ RETURNING * INTO k;
    IF max_failed > 0 AND (kind = 'unreadable' OR (kind = 'exception' AND k.exceptions >= 3)
            OR k.slow_since < now() - make_interval(secs => time_limit)) THEN
        RETURN CASE WHEN weft_set_aside(key_, max_failed) THEN 'set aside' ELSE 'no room' END;
    END IF;
    RETURN 'retry';
END $$;

-- Ends the transactions that have held a key for too long, and returns their number. The xmax of
-- the key's own row may be a multixact, so the holder is identified by the key's next record.
CREATE OR REPLACE FUNCTION weft_end_overdue_keys(stage_ text, seconds double precision)
RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
    RETURN weft_terminate(ARRAY(
        SELECT (SELECT xmax FROM weft_queue WHERE key = k.key AND id > k.done ORDER BY id LIMIT 1)
        FROM weft_keys k WHERE stage = stage_ AND state IN ('picked', 'lost')), seconds);
END $$;
