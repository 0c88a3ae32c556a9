"""Small changes to weft.postgres, each of which breaks one rule of storing or processing."""

import pathlib
import shutil

from support import PYTHON_LIBRARY

PACKAGE = pathlib.Path(PYTHON_LIBRARY, "weft")


class Mutation:
    """`faults` are the faults of postgres_exact_test.py that expose the mutation. Each edit is the
    name of a file, a text that occurs in it exactly once, and the replacement."""

    def __init__(self, faults, *edits):
        self.faults = faults
        self.edits = edits

    def changed_files(self):
        files = {}
        for name, old, new in self.edits:
            text = files.get(name) or (PACKAGE / "postgres" / name).read_text(encoding="utf-8")
            if text.count(old) != 1:
                raise AssertionError(f"{name} contains {old!r} {text.count(old)} times instead of "
                                     "once; adapt the mutation, and run postgres_mutants.py")
            files[name] = text.replace(old, new)
            if name.endswith(".py"):
                compile(files[name], name, "exec")
        return files

    def write_library(self, directory):
        """Copies the package into the directory, and changes the copy."""
        copy = shutil.copytree(PACKAGE, pathlib.Path(directory, "weft"))
        for name, text in self.changed_files().items():
            (copy / "postgres" / name).write_text(text, encoding="utf-8")


STORING, BATCHES = "schema/storing.sql", "schema/batches.sql"
INSERT = "self._insert(self._marked)"
KEEP_ABORTED = "self._full[:0] = marked.parts"
FIND_OLDEST = "FROM weft_batches b WHERE stage = stage_ AND epoch >= oldest_ ORDER BY epoch LIMIT 1"
IS_UNRESOLVED = "IF NOT FOUND OR cut_ IS DISTINCT FROM committed_cut THEN"
CALL = "transaction.call(claim.header, records)"

MUTATIONS = {
    # --- storing ---

    # The counter of inserts would notice the loss and stop the stage, so it is disabled too.
    "insert_is_not_durable": Mutation(
        ["crash_database", "leave_stray_row"],
        (STORING, "SET LOCAL synchronous_commit = on;", "NULL;"),
        (STORING, "RETURN number_ = 0", "RETURN true")),
    "mark_is_returned_before_the_insert": Mutation(
        ["break_insert before"],
        ("_inbox.py", INSERT, "pass"),
        ("_inbox.py", "self._record_commit(marked.epoch,",
         "self._insert(marked); self._record_commit(marked.epoch,")),
    "insert_is_retried": Mutation(
        ["break_insert late"],
        ("_inbox.py", INSERT, f"""with contextlib.suppress(Exception):
                return {INSERT}
            self.session.close()
            {INSERT}""")),
    "aborted_row_is_moved_to_the_next_cut": Mutation(
        ["kill_worker_in_cut"],
        ("_inbox.py", KEEP_ABORTED, "return False"),
        ("_inbox.py", "self._end_part()\n        if self._full:", """self._end_part()
        if self._run("UPDATE weft_batches b SET epoch = v.epoch, cut = v.cut, attachment = -abs("
                     "b.attachment) FROM (VALUES (%s, %s, %s, %s)) v (stage, epoch, cut, own) "
                     "WHERE abs(b.attachment) = own "
                     "AND b.cut NOT IN (SELECT cut FROM weft_commits) RETURNING 1",
                     epoch, str(cut), self.attachment):
            self._marked = _Marked(epoch, cut, self.attachment, [])
        if self._full:""")),
    "aborted_records_are_not_inserted_again": Mutation(
        ["kill_worker_in_cut"], ("_inbox.py", KEEP_ABORTED, "pass")),

    # --- processing ---

    "undecided_cut_is_processed": Mutation(
        ["kill_worker_in_cut"], (BATCHES, IS_UNRESOLVED, "IF NOT FOUND THEN")),
    "undecided_cut_is_deleted": Mutation(
        ["pause_worker", "add_worker"],
        ("_inbox.py", 'elif state == "aborted":', 'elif state in ("aborted", "unknown"):')),
    "newest_epoch_is_processed_first": Mutation(
        ["pause_worker_in_batch"],
        (BATCHES, FIND_OLDEST, FIND_OLDEST.replace("LIMIT", "DESC LIMIT"))),
    "unresolved_epoch_is_skipped": Mutation(
        ["leave_commit_unrecorded"],
        (BATCHES, FIND_OLDEST,
         FIND_OLDEST.replace("ORDER", "AND cut IN (SELECT cut FROM weft_commits) ORDER"))),
    "commit_is_awaited_without_a_new_search": Mutation(
        ["leave_stray_row", "pause_worker_in_batch"],
        (BATCHES, IS_UNRESOLVED, """FOR poll IN 1..500 LOOP
            EXIT WHEN epoch_ IS NULL OR committed_cut IS NOT NULL;
            PERFORM pg_sleep(0.01);
            SELECT cut, cut INTO cut_, committed_cut FROM weft_commits WHERE epoch = epoch_;
        END LOOP;
        PERFORM WHERE cut_ IS NOT NULL;  -- This sets FOUND.
        """ + IS_UNRESOLVED)),
    # A row that another worker has deleted first would merely crash the mutant.
    "batch_is_not_locked": Mutation(
        ["pause_worker_in_batch"],
        (BATCHES, "DESC LIMIT 1 FOR UPDATE SKIP LOCKED", "DESC LIMIT 1"),
        (BATCHES, "SET next_byte = next_byte WHERE", "SET next_byte = 0 WHERE false AND"),
        (BATCHES, "INTO STRICT part_, byte_, header_, pid, records_;", """INTO part_;
        SELECT next_part, next_byte INTO part_, byte_ FROM weft_batches
            WHERE epoch = epoch_ AND attachment = attachment_ AND part = 0;"""),
        (BATCHES, "RAISE 'the claimed batch", "RAISE DEBUG 'the claimed batch")),
    "progress_is_committed_before_the_function": Mutation(
        ["kill_worker_in_batch"],
        ("_calls.py", CALL, f"""self._commit(transaction, shares)
                self._session.fetch("SET TRANSACTION READ WRITE")
                {CALL}
                self._session.connection.commit()
                return Result.ADVANCED""")),
    "locked_epoch_is_skipped": Mutation(
        ["pause_worker_in_batch"],
        (BATCHES, FIND_OLDEST, FIND_OLDEST.replace("ORDER", "AND part = 0 ORDER")
         + " FOR UPDATE OF b SKIP LOCKED")),
    "bound_passes_unprocessed_batches": Mutation(
        ["pause_worker_in_batch"], (STORING, "least(epoch_,", "greatest(epoch_,")),
    "bound_advances_to_an_uncommitted_epoch": Mutation(
        ["leave_stray_row"],
        (STORING, "least(epoch_,", "greatest(oldest_,"),
        (STORING, "WITH pending AS", """UPDATE weft_commits SET oldest = greatest(oldest, (
        SELECT min(epoch) FROM weft_batches WHERE epoch >= oldest_)) WHERE epoch = epoch_;
    WITH pending AS""")),
    "copy_is_used_from_its_own_progress": Mutation(
        ["pause_worker"], ("_claim.py", "copy._replace(place=place)", "copy")),
    "rest_of_a_part_is_skipped": Mutation(
        ["pause_worker"], ("_claim.py", "if end < len(claim.records)", "if False")),
    "good_record_after_a_bad_one_is_kept_twice": Mutation(
        ["pause_worker"], ("_transaction.py", '"ROLLBACK")', '"COMMIT")')),
}

# The faults of the remaining mutations are those of postgres_exact_keys_test.py.
QUEUES, KEYS = "schema/queues.sql", "schema/keys.sql"

QUEUE_MUTATIONS = {
    "key_is_not_locked": Mutation(
        ["prolong_call"],
        (KEYS, "pick = pick_ FOR NO KEY UPDATE;", "pick = pick_;"),
        (KEYS, "pg_try_advisory_xact_lock(uuid_hash_extended(key_, 0))", "true"),
        (KEYS, "id > done_ ORDER BY id LIMIT 1", "id > done_ ORDER BY id FOR UPDATE SKIP LOCKED "
                                                 "LIMIT 1")),
    "key_is_deleted_during_a_move": Mutation(["prolong_moves"], (QUEUES, " FOR KEY SHARE", "")),
    "changes_of_a_failed_call_are_kept": Mutation(
        ["prolong_call"], ("_key_calls.py", "ROLLBACK TO weft_call", "RELEASE weft_call")),
}
SWITCH_MUTATIONS = {
    "batch_overtakes_queued_records": Mutation(
        ["switch_to_keys_and_back"], (BATCHES, "IF FOUND AND NOT is_moving", "IF false")),
}
