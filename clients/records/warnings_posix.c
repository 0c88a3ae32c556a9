#include "clients/records/warnings_posix.h"

#include "base/text/format.h"
#include "clients/commands/cmd.h"

static void warn_of_keyless(const struct send_input *f)
{
    const struct rows_warning *missing = &f->rows.keyless;
    char name[ROWS_FIELD_BYTES];
    char keyless[FORMAT_TEXT_BYTES];
    char lines[FORMAT_TEXT_BYTES];

    cmd_notice(
            "%s of %s lines have no field %s, so they were all sent to one sink with an empty key; "
            "the first is line %llu of %s",
            format_count(missing->count, keyless),
            format_count(f->committed_skipped + f->records - f->headers, lines),
            rows_field(&f->rows, name), (unsigned long long)missing->line, missing->file);
}

static void warn_of_irregular(const struct rows_warning *odd)
{
    char lines[FORMAT_TEXT_BYTES];

    cmd_notice("%s line%s misplaced quotes or a different number of fields from the header, so the "
               "key may be wrong; the first is line %llu of %s",
            format_count(odd->count, lines), odd->count == 1 ? " has" : "s have",
            (unsigned long long)odd->line, odd->file);
}

static void warn_of_bad_encoding(const struct rows *rows)
{
    cmd_notice(
            rows->is_decomposed
                    ? "line %llu of %s contains decomposed accents (Unicode NFD), so its key "
                      "differs from the same text with composed accents; uconv -x nfc converts the "
                      "file"
                    : "line %llu of %s is not UTF-8, so its key differs from the same text in "
                      "UTF-8; iconv converts the file, for example from WINDOWS-1252",
            (unsigned long long)rows->bad_encoding.line, rows->bad_encoding.file);
}

static void warn_of_quoted(const struct rows_warning *quoted)
{
    cmd_notice(
            "line %llu of %s has a delimiter inside quotes, before or in the key field; lines are "
            "split at every delimiter, so keys may be wrong. If the input is CSV, add --csv",
            (unsigned long long)quoted->line, quoted->file);
}

static void warn_of_reordered(const struct rows_warning *mixed)
{
    cmd_notice("%s begins with the same fields as the first file, in a different order; if these "
               "lines are headers, add --header so that such files are rejected",
            mixed->file);
}

void warnings_print_skipped(const struct send_input *f)
{
    char skipped[FORMAT_TEXT_BYTES];
    char most[FORMAT_TEXT_BYTES];

    cmd_notice("%s line%s longer than %s bytes and skipped", format_count(f->rows.skipped, skipped),
            f->rows.skipped == 1 ? " was" : "s were", format_count(f->rows.input.line_max, most));
}

void warnings_print(const struct send_input *f)
{
    if (f->unterminated != NULL && f->records > 0) {
        cmd_notice(
                "the last line of %s has no line end and was sent as a record; if that line grows, "
                "the input cannot be resumed under this name",
                f->unterminated);
    }
    if (f->rows.keyless.count > 0) {
        warn_of_keyless(f);
    }
    if (f->rows.bad_encoding.count > 0 && !f->has_sent_binary && !f->options->accepts_binary) {
        warn_of_bad_encoding(&f->rows);
    }
    if (f->rows.quoted.count > 0) {
        warn_of_quoted(&f->rows.quoted);
    }
    if (f->rows.reordered.count > 0) {
        warn_of_reordered(&f->rows.reordered);
    }
    if (f->rows.irregular.count > 0) {
        warn_of_irregular(&f->rows.irregular);
    }
}
