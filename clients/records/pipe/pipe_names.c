#include "clients/records/pipe/pipe_names.h"

#include "clients/c/files/commit_files.h"

/* Removes the last dash, and the text after it. The result is empty if there is no dash. */
static struct bytes without_last_part(struct bytes text)
{
    while (text.size > 0 && text.data[--text.size] != '-') {
    }
    return text;
}

/* An unfinished file of the stage "a" has the form of a batch of the stage ".a". */
bool pipe_names_is_foreign_batch(struct bytes stage, const char *name)
{
    struct bytes named = without_last_part(without_last_part(bytes_text(name)));
    struct commit_file file;

    return !bytes_equal(named, stage) && !commit_files_parse(&file, stage, name) &&
           shuffle_wire_is_stage(named) && commit_files_parse_final(&file, named, name);
}

bool pipe_names_is_set_aside(struct bytes stage, const char *name)
{
    return name[0] != '.' || bytes_equal(without_last_part(bytes_text(name)), stage);
}
