-- A queue for each key, for workers that have the argument `key`: the tables, and the functions
-- that fill and measure them. keys.sql has the functions that empty them.
--
-- Running calls would block even a statement with IF NOT EXISTS, so the whole block is skipped.
DO $$ DECLARE granted record; BEGIN
    IF to_regclass('weft_queue') IS NOT NULL THEN
        RETURN;
    END IF;

    -- One worker moves at a time, so the ids of a stage become visible in ascending order.
    CREATE TABLE weft_queue (
        key uuid,  -- The result of weft_key.
        id bigint GENERATED ALWAYS AS IDENTITY,
        epoch bigint NOT NULL,
        committed timestamptz NOT NULL,
        stage text COLLATE "C" NOT NULL,
        header bytea NOT NULL,
        record bytea NOT NULL,
        PRIMARY KEY (key, id)
    ) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 500,
            vacuum_truncate = false);
    CREATE INDEX ON weft_queue (stage, epoch);

    -- Each key with queued records has a row. keys.sql explains the states.
    CREATE TABLE weft_keys (
        key uuid PRIMARY KEY,
        stage text COLLATE "C" NOT NULL,
        name bytea,  -- The beginning of the key, or NULL for the records without a readable key.
        done bigint NOT NULL,  -- The key has no record up to this id.
        state text COLLATE "C" NOT NULL DEFAULT 'ready',
        due timestamptz NOT NULL DEFAULT clock_timestamp(),
        pick uuid,  -- Identifies the latest attempt, until its outcome is recorded.
        -- The other columns are about the key's next record.
        attempts integer NOT NULL DEFAULT 0,
        exceptions integer NOT NULL DEFAULT 0,  -- The failures that were not temporary.
        losses integer NOT NULL DEFAULT 0,  -- The attempts in a row that have left no outcome.
        error text,
        failing_since timestamptz,
        slow_since timestamptz  -- Since then, every attempt has run into a time limit.
    ) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 500,
            vacuum_truncate = false);
    CREATE INDEX ON weft_keys (stage, state, due);
    CREATE INDEX ON weft_keys (stage, failing_since) WHERE failing_since IS NOT NULL;

    -- The rows of a stage add up to the size of its queues. Each transaction inserts its change,
    -- because a shared counter would make the calls wait for each other.
    CREATE TABLE weft_queue_sizes (
        stage text COLLATE "C",
        records bigint NOT NULL,
        bytes bigint NOT NULL,
        id bigint GENERATED ALWAYS AS IDENTITY,
        PRIMARY KEY (stage, id)
    ) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500,
            vacuum_truncate = false);

    -- This is a copy of weft_guard, which pg_restore --clean must be able to drop.
    CREATE OR REPLACE FUNCTION weft_guard_queue() RETURNS trigger LANGUAGE plpgsql AS $guard$ BEGIN
        IF current_setting('weft.transaction') <> 'finished' THEN
            RAISE 'only Weft may commit the transaction of a batch' USING ERRCODE = 'WF001';
        END IF;
        RETURN NULL;
    END $guard$;
    CREATE CONSTRAINT TRIGGER weft_guard AFTER UPDATE ON weft_queue INITIALLY DEFERRED FOR EACH ROW
        WHEN (current_setting('weft.transaction', true) = 'open')
        EXECUTE FUNCTION weft_guard_queue();
    ALTER TABLE weft_queue ENABLE ALWAYS TRIGGER weft_guard;

    -- A worker without `key` only asks whether records are queued, and needs no new grant for that.
    GRANT SELECT (stage, epoch) ON weft_queue TO PUBLIC;
    FOR granted IN SELECT privilege_type, grantee
        FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
        WHERE oid = 'weft_batches'::regclass
    LOOP
        EXECUTE format('GRANT %s ON weft_queue, weft_keys, weft_queue_sizes TO %s',
            granted.privilege_type,
            CASE granted.grantee WHEN 0 THEN 'PUBLIC' ELSE granted.grantee::regrole::text END);
    END LOOP;
END $$;

-- A key of any length, or NULL, gets an id that is unique among all stages.
CREATE OR REPLACE FUNCTION weft_key(stage_ text, name_ bytea) RETURNS uuid STABLE LANGUAGE sql AS $$
    SELECT encode(substr(sha256(
        convert_to(stage_, 'UTF8') || coalesce(' '::bytea || name_, '')), 1, 16), 'hex')::uuid
$$;

-- Returns the epoch of the oldest queued record from an epoch on, or NULL.
CREATE OR REPLACE FUNCTION weft_first_queued(stage_ text, from_epoch bigint DEFAULT 0)
RETURNS bigint STABLE LANGUAGE plpgsql AS $$ BEGIN
    RETURN (SELECT epoch FROM weft_queue WHERE stage = stage_ AND epoch >= from_epoch
            ORDER BY epoch LIMIT 1);
END $$;

-- Appends records to the queues of their keys. Bytes arrive in hexadecimal. A running call has
-- locked its key's row, so this function only keeps that row from being deleted. A new key is due
-- soon after its commit, so that a late move costs it no turn, and new keys keep their order.
CREATE OR REPLACE FUNCTION weft_enqueue(stage_ text, epoch_ bigint, header_ text, names text[],
    records_ text[]) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    committed_ timestamptz := coalesce((
        SELECT recorded FROM weft_commits WHERE stage = stage_ AND epoch = epoch_), now());
    name_ bytea;
    first_id bigint;
    size bigint;
BEGIN
    WITH queued AS (
        INSERT INTO weft_queue (key, epoch, committed, stage, header, record)
        SELECT weft_key(stage_, decode(n, 'hex')), epoch_, committed_, stage_,
            decode(header_, 'hex'), decode(r, 'hex')
        FROM unnest(names, records_) WITH ORDINALITY u (n, r, place) ORDER BY place
        RETURNING id, 4 + octet_length(record) AS bytes)
    SELECT min(id), coalesce(sum(bytes), 0) INTO first_id, size FROM queued;
    FOR name_ IN SELECT decode(n, 'hex') FROM unnest(names) WITH ORDINALITY u (n, place)
        GROUP BY n ORDER BY min(place)
    LOOP
        PERFORM FROM weft_keys WHERE key = weft_key(stage_, name_) FOR KEY SHARE;
        IF NOT FOUND THEN
            INSERT INTO weft_keys VALUES (weft_key(stage_, name_), stage_, substr(name_, 1, 200),
                first_id - 1, DEFAULT, committed_ + (clock_timestamp() - committed_) / 10);
        END IF;
    END LOOP;
    INSERT INTO weft_queue_sizes VALUES (stage_, cardinality(records_), size);
END $$;

-- Returns the next records of a key, up to 16 MiB of them, without locking anything.
CREATE OR REPLACE FUNCTION weft_peek(key_ uuid, count_ integer)
RETURNS TABLE (id_ bigint, header_ bytea, record_ bytea) LANGUAGE plpgsql AS $$
DECLARE
    room integer := 16 << 20;
BEGIN
    FOR id_, header_, record_ IN SELECT id, header, record FROM weft_queue WHERE key = key_
        AND id > (SELECT done FROM weft_keys WHERE key = key_) ORDER BY id LIMIT count_
    LOOP
        RETURN NEXT;
        room := room - octet_length(record_);
        EXIT WHEN room <= 0;
    END LOOP;
END $$;

-- Moves records from the queue `key_`, which holds those without a readable key, to the ends of the
-- queues of their keys. The advisory lock excludes the workers that are moving a batch.
CREATE OR REPLACE FUNCTION weft_requeue(key_ uuid, ids bigint[], names text[]) RETURNS void
LANGUAGE plpgsql SET lock_timeout = '2s' AS $$
DECLARE
    stage_ text;
    q record;
BEGIN
    SET LOCAL weft.transaction = 'finished';
    PERFORM weft_begin_write(false);
    UPDATE weft_keys SET failing_since = NULL,
        due = CASE state WHEN 'failed' THEN now() ELSE due END
        WHERE key = key_ RETURNING stage INTO stage_;
    PERFORM pg_advisory_xact_lock('weft_batches'::regclass::oid::integer, hashtext(stage_));
    FOR i IN 1..cardinality(ids) LOOP
        DELETE FROM weft_queue WHERE key = key_ AND id = ids[i] RETURNING * INTO q;
        CONTINUE WHEN NOT FOUND;
        INSERT INTO weft_queue_sizes VALUES (stage_, -1, -4 - octet_length(q.record));
        PERFORM weft_enqueue(stage_, q.epoch, encode(q.header, 'hex'), ARRAY[names[i]],
                             ARRAY[encode(q.record, 'hex')]);
    END LOOP;
END $$;

-- Measures the queues, and merges the rows of weft_queue_sizes. The caller passes the previous
-- results as `size_id` and `epoch_`, so that the searches skip deleted rows. A slow commit can land
-- below `size_id`, so the caller sometimes passes zeros.
--
-- A key is counted as failing once its retries have failed for five seconds. `delay` is the age of
-- the oldest record of any other key, or `age` if the failing keys hold very many records.
CREATE OR REPLACE FUNCTION weft_survey_queues(stage_ text, INOUT size_id bigint,
    INOUT epoch_ bigint, OUT has_keys boolean, OUT records_ bigint, OUT bytes_ bigint,
    OUT age double precision, OUT failing bigint, OUT name_ bytea, OUT error_ text,
    OUT delay double precision)
LANGUAGE plpgsql AS $$
DECLARE
    first_epoch bigint := weft_first_queued(stage_, epoch_);
    rows_ bigint;
    stuck uuid[];
BEGIN
    SELECT first_epoch IS NOT NULL, 0, 0, 0, 0, coalesce(first_epoch, epoch_)
        INTO has_keys, records_, bytes_, age, failing, epoch_;
    IF NOT has_table_privilege('weft_queue_sizes', 'INSERT') THEN
        RETURN;
    END IF;
    SELECT count(*), coalesce(min(id), size_id), greatest(sum(records), 0), greatest(sum(bytes), 0)
        INTO rows_, size_id, records_, bytes_
        FROM weft_queue_sizes WHERE stage = stage_ AND id >= size_id;
    IF rows_ > 1 AND pg_try_advisory_xact_lock('weft_queue'::regclass::oid::integer,
                                               hashtext(stage_)) THEN
        PERFORM weft_begin_write(false);
        WITH merged AS (DELETE FROM weft_queue_sizes WHERE stage = stage_ AND id >= size_id
                        RETURNING records, bytes)
        INSERT INTO weft_queue_sizes SELECT stage_, sum(records), sum(bytes) FROM merged
            HAVING count(*) > 0;
    END IF;
    IF NOT has_keys THEN
        SELECT rows_ > 1, 0, 0 INTO has_keys, records_, bytes_;
        RETURN;
    END IF;
    age := coalesce((SELECT extract(epoch FROM now() - committed) FROM weft_queue
                     WHERE stage = stage_ AND epoch >= epoch_ ORDER BY epoch LIMIT 1), 0);
    stuck := ARRAY(SELECT key FROM weft_keys WHERE stage = stage_ AND attempts > 2
        AND failing_since < now() - interval '5s' ORDER BY failing_since LIMIT 100000);
    failing := cardinality(stuck);
    SELECT name, error INTO name_, error_ FROM weft_keys WHERE key = stuck[1];
    delay := CASE WHEN failing > 100 THEN age ELSE (
        SELECT extract(epoch FROM now() - committed)
        FROM (SELECT key, committed, row_number() OVER (ORDER BY epoch ROWS UNBOUNDED PRECEDING) n
              FROM weft_queue WHERE stage = stage_ AND epoch >= epoch_) q
        WHERE key <> ALL (stuck) OR n > 20000 LIMIT 1) END;
END $$;
