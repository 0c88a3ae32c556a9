#include "clients/records/send_input_content_posix.h"

#include <stdlib.h>
#include <string.h>

#include "clients/records/suggestion_posix.h"

enum {
    INSPECTION_READS_MAX = 8, /* The most reads between two checks for signals and events. */
};

static const struct magic NOT_TEXT = {
        .what = "is not text, but binary data or a damaged file; move it out of the directory, or "
                "add --binary to send it as it is"};

int send_input_content_inspect(struct send_input *f, struct error *err)
{
    size_t size;
    uint8_t *room = input_room(&f->rows.input, &size);

    for (int i = 0; i < INSPECTION_READS_MAX; i++) {
        int rc = input_file_read(&f->file, room, INPUT_READ_BYTES, &size, err);
        enum text_verdict verdict;

        if (rc < 0) {
            return rc;
        }
        verdict = text_examine(&f->text, bytes_of(room, size), rc == INPUT_FILE_END);
        if (rc == INPUT_FILE_END || verdict == TEXT_IS_BINARY ||
                (verdict == TEXT_IS_TEXT && f->file.compression == COMPRESSION_NONE)) {
            f->is_inspecting = false;
            return input_file_rewind(&f->file, err);
        }
    }
    return 0;
}

void send_input_content_warn(struct send_input *f, struct bytes next, bool is_last)
{
    struct error warning;

    if (f->text.verdict == TEXT_UNDECIDED &&
            text_examine(&f->text, next, is_last) == TEXT_IS_BINARY) {
        (void)error_set(&warning, 0,
                "%.300s is not text, but binary data or a damaged file, so its records are "
                "probably "
                "meaningless; if they are intended, add --binary",
                f->rows.name);
        f->warn(f->context, warning.text);
        f->has_sent_binary = true;
    }
}

/* True if the first line may turn out to be a whole file with carriage returns as line ends. Only a
 * regular file is read further to find out, because the next line of a pipe may never come. */
static bool awaits_end_of_file(const struct send_input *f, struct bytes begin)
{
    return f->file.opened_bytes > 0 && !f->rows.input.ended && !f->is_inside_line &&
           magic_has_only_returns(begin);
}

int send_input_content_check(struct send_input *f, struct error *err)
{
    const struct input *in = &f->rows.input;
    struct bytes begin = input_unread(in);
    const struct magic *magic;
    enum magic_status status;
    char *text;

    f->needs_input = f->is_inspecting;
    if (f->is_inspecting || in->count > 0 || in->is_skipping || f->resume.is_verifying ||
            !send_input_are_checked(f->options)) {
        return 0;
    }
    if (begin.size > 0 && in->ended && f->resume.added_end == f->resume.read_bytes &&
            f->has_positions) {
        begin.size--; /* This line feed is not part of the file. */
    }
    status = send_input_find_magic(begin, in->ended, f->options, &magic);
    if (status == MAGIC_NONE && f->options->spool != NULL && f->text.verdict == TEXT_IS_BINARY) {
        status = MAGIC_FOUND;
        magic = &NOT_TEXT;
    }
    f->needs_input = status == MAGIC_MORE || (status == MAGIC_NONE && awaits_end_of_file(f, begin));
    if (status != MAGIC_FOUND) {
        return 0;
    }
    text = suggestion(f->options, f->next - 1, f->file.compression, magic,
            sizeof(err->text) - strlen(f->rows.name) - 2);
    (void)error_set(err, ERR_INVALID, "%s %s", f->rows.name, text);
    free(text);
    return ERR_INVALID;
}
