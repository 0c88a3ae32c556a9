-- The tables are nearly empty whenever they are analyzed, so the planner would scan them whole,
-- including all deleted rows that an old snapshot keeps alive.
DO $$ DECLARE name text; BEGIN
    FOREACH name IN ARRAY '{weft_store, weft_record_commit, weft_record_abort, weft_survey_from,
            weft_sweep, weft_end_overdue, weft_claim, weft_claim_further, weft_consume,
            weft_first_queued, weft_enqueue, weft_survey_queues, weft_consume_key, weft_set_aside,
            weft_recover_keys, weft_pick, weft_claim_key, weft_fail_key, weft_peek, weft_requeue,
            weft_end_overdue_keys}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION %I SET enable_seqscan = off SET enable_bitmapscan = off '
                       'SET jit = off SET plan_cache_mode = force_generic_plan', name);
    END LOOP;
END $$;

COMMIT;
