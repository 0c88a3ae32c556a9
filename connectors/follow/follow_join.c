#include "connectors/follow/follow_join.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/json_walk.h"
#include "base/xmalloc.h"

static bool is_object(struct bytes text)
{
    text = bytes_skip(text, bytes_has_bom(text) ? BYTES_BOM_SIZE : 0);
    return json_walk_check_object(text).fault == JSON_WALK_VALID;
}

/* The two parts must form one object. If the line does not end in the next file either, it is
 * enough that neither part is an object by itself. */
static bool continues_object(const struct follow *f)
{
    const struct follow_file *next = &f->leaving.next.file;
    struct bytes rest = input_unread(&f->rows->input);
    uint8_t *line = memcpy(xmalloc(rest.size + 1), rest.data, rest.size);
    const uint8_t *end = NULL;
    size_t size = rest.size;
    bool continues;

    for (size_t got = 1; end == NULL && got > 0 && size <= f->rows->input.line_max; size += got) {
        line = xrealloc(line, size + FOLLOW_BANNER_BYTES);
        if (f->log.files->read(next->handle, next->begin + size - rest.size, line + size,
                    FOLLOW_BANNER_BYTES, &got, NULL) != 0) {
            break;
        }
        end = memchr(line + size, f->rows->input.terminator, got);
    }
    continues = end != NULL ? is_object(bytes_of(line, (size_t)(end - line)))
                            : !is_object(rest) &&
                                      !is_object(bytes_of(line + rest.size, size - rest.size));
    free(line);
    return continues;
}

bool follow_join_is_due(const struct follow *f)
{
    /* After a gap, the two parts may belong to different lines. */
    if (f->leaving.next.loss.text[0] != '\0' || f->log.rows->lines_to_skip > 0) {
        return false;
    }
    return f->log.rows->keys.kind == RECORD_KEY_JSON
                   ? input_unread(&f->rows->input).size > 0 && continues_object(f)
                   : f->options.joins_lines;
}
