-- The functions with which an operator repairs a stage.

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
    ELSIF last_committed IS NOT NULL OR weft_first_queued(stage_) IS NOT NULL THEN
        RAISE 'stage % still has committed batches', stage_
            USING HINT = 'Start a worker, which processes them before it reports its error.';
    END IF;
    DELETE FROM weft_commits WHERE stage = stage_;
    DELETE FROM weft_batches WHERE stage = stage_;
    GET DIAGNOSTICS discarded = ROW_COUNT;
    RETURN discarded;
END $$;
