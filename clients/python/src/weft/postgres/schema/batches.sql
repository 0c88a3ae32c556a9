-- The functions with which a worker claims and consumes batches, in the order of their epochs.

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
-- It also arms the guard, and returns the batch's progress, and its records if they are small
-- enough to travel as text. `state` is one of these:
--
--     taken        the other results describe the batch
--     empty        the stage has no rows
--     unresolved   the oldest row's cut is not known to be committed, or the stage has queued
--                  records, which a worker without `key` must not overtake
--     locked       other workers are still processing the oldest epoch
--     stopped      the stage is stopped
CREATE OR REPLACE FUNCTION weft_claim(stage_ text, preferred bigint, is_exclusive boolean,
    patience_ms integer,
    OUT state text, OUT epoch_ bigint, OUT cut_ text, OUT attachment_ bigint, OUT parts_ integer,
    OUT transaction_ text, OUT part_ integer, OUT byte_ integer, OUT header_ bytea,
    OUT records_ bytea, OUT pid integer) LANGUAGE plpgsql SET lock_timeout = 0 AS $$
DECLARE
    tables integer := 'weft_batches'::regclass::oid::integer;
    is_moving boolean := current_setting('weft.is_moving', true) IS NOT DISTINCT FROM 'on';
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
        -- The next two locks exclude weft_take_failed.
        IF NOT is_moving THEN
            PERFORM pg_advisory_xact_lock_shared(tables, hashtext(stage_ || ' calls'));
        END IF;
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
            ORDER BY attachment = preferred DESC LIMIT 1 FOR UPDATE SKIP LOCKED;
        -- This statement has a new snapshot, so it sees the queued part of the locked batch.
        IF FOUND AND NOT is_moving AND weft_first_queued(stage_) IS NOT NULL THEN
            state := 'unresolved';
            EXIT;
        ELSIF FOUND THEN
            state := 'taken';
            transaction_ := pg_current_xact_id();
            UPDATE weft_batches SET next_byte = next_byte WHERE stage = stage_ AND epoch = epoch_
                AND cut = cut_ AND attachment = attachment_ AND part = 0
                RETURNING next_part, next_byte, header, pg_backend_pid(), CASE WHEN
                    next_part + next_byte = 0 AND octet_length(records) <= 131072 THEN records END
                INTO STRICT part_, byte_, header_, pid, records_;
            RETURN;
        END IF;

        -- Wait for the other workers. The exception undoes the lock.
        EXIT WHEN clock_timestamp() - now() NOT BETWEEN '0' AND patience_ms * interval '1ms';
        BEGIN
            PERFORM FROM weft_batches WHERE stage = stage_ AND epoch = epoch_ AND cut = cut_
                AND part = 0 LIMIT 1 FOR UPDATE;
            RAISE SQLSTATE 'WF000';
        EXCEPTION
            WHEN SQLSTATE 'WF000' THEN NULL;
            WHEN lock_not_available OR query_canceled THEN EXIT;
        END;
    END LOOP;
    -- A worker that freezes now must not keep the lock on its stage.
    SET LOCAL idle_in_transaction_session_timeout = '10s';
END $$;

-- Locks and returns the batches that follow a claimed batch, without skipping any, until they reach
-- `room` bytes. A batch of more than 1 MiB is worth a call of its own.
CREATE OR REPLACE FUNCTION weft_claim_further(stage_ text, claimed_epoch bigint,
    claimed_attachment bigint, header_ bytea, count_ integer, room integer)
RETURNS TABLE (epoch_ bigint, cut_ text, attachment_ bigint, records_ bytea) LANGUAGE plpgsql AS $$
DECLARE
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
            AND next_byte = 0 AND header = header_ AND octet_length(records) <= 1 << 20
            FOR UPDATE SKIP LOCKED;
        EXIT WHEN NOT FOUND;
        room := room - octet_length(records_);
        RETURN NEXT;
        EXIT WHEN room <= 0;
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

-- Deletes and returns the next failed record. Until the transaction ends, nothing that may contain
-- the same key is processed: no batch, and no queue of that key, or no queue if the key is unknown.
CREATE OR REPLACE FUNCTION weft_take_failed(
    stage_ text, after bigint, OUT id_ bigint, OUT epoch_ bigint,
    OUT header_ bytea, OUT record_ bytea, OUT transaction_ text) LANGUAGE plpgsql AS $$
DECLARE
    key_ uuid;
BEGIN
    PERFORM weft_open();
    WHILE id_ IS NULL LOOP
        SELECT id, key INTO after, key_
            FROM weft_failed WHERE stage = stage_ AND id > after ORDER BY id LIMIT 1;
        EXIT WHEN NOT FOUND;
        IF key_ IS NOT NULL THEN
            PERFORM pg_advisory_xact_lock('weft_batches'::regclass::oid::integer,
                                          hashtext(stage_ || ' calls'));
            PERFORM pg_advisory_xact_lock(uuid_hash_extended(key_, 0));
        ELSE
            LOCK TABLE weft_failed IN SHARE ROW EXCLUSIVE MODE;
            IF weft_first_queued(stage_) IS NOT NULL THEN
                PERFORM FROM weft_keys WHERE stage = stage_ FOR NO KEY UPDATE;
            END IF;
        END IF;
        DELETE FROM weft_failed WHERE stage = stage_ AND id = after
            RETURNING id, epoch, header, record INTO id_, epoch_, header_, record_;
    END LOOP;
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
