-- The functions that keep workers of releases 0.5 to 0.7 working.

-- Workers of 0.7 keep the spaces around an unquoted CSV field. Returns the name without them if
-- only that name has queued records, which the new record must not overtake.
CREATE OR REPLACE FUNCTION weft_released_name(stage_ text, name_ bytea) RETURNS bytea
LANGUAGE plpgsql AS $$
DECLARE
    trimmed bytea := decode(regexp_replace(
        encode(name_, 'escape'), E'[ \t]*(^|\x1f|$)[ \t]*', E'\\1', 'g'), 'escape');
BEGIN
    RETURN CASE WHEN trimmed <> name_
        AND EXISTS (SELECT FROM weft_peek(weft_key(stage_, trimmed), 1))
        AND NOT EXISTS (SELECT FROM weft_peek(weft_key(stage_, name_), 1))
        THEN trimmed ELSE name_ END;
END $$;

CREATE OR REPLACE FUNCTION weft_claim_following(stage_ text, claimed_epoch bigint,
    claimed_attachment bigint, header_ bytea, count_ integer)
RETURNS TABLE (epoch_ bigint, cut_ text, attachment_ bigint, records_ bytea) LANGUAGE sql AS $$
    SELECT * FROM weft_claim_further(
        stage_, claimed_epoch, claimed_attachment, header_, count_, 1 << 20)
$$;

CREATE OR REPLACE FUNCTION weft_survey(stage_ text, own_history text, worker_ bigint,
    previous bigint, OUT history_ text, OUT is_stopped_ boolean, OUT epoch_ bigint, OUT cut_ text,
    OUT batches bigint, OUT bytes bigint, OUT age double precision, OUT first_epoch bigint,
    OUT failed_ bigint, OUT unresolved text[]) LANGUAGE plpgsql AS $$ BEGIN
    SELECT * INTO history_, is_stopped_, epoch_, cut_, batches, bytes, age, first_epoch, failed_,
        unresolved FROM weft_survey_from(stage_, own_history, worker_, previous, 0);
END $$;

-- Workers of 0.5 know nothing of progress, so a half-processed batch counts as locked. The caller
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
