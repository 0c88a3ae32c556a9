/* A named source that sends the lines of a file, which is its standard input. When it is run again,
 * it seeks to its stored position, whose size is 0 if none is stored.
 *
 *     cc resume_from_position.c -o resume_from_position -lweft */
#include <stdio.h>
#include <string.h>
#include <weft.h>

int main(void)
{
    struct weft_source *source = weft_source_open_named(NULL, "orders", 1, "import");
    struct weft_record position;
    uint64_t skip;
    long offset = 0;
    char order[4096];
    int rc = weft_source_position(source, &position, &skip);

    if (position.size == sizeof(offset)) {
        memcpy(&offset, position.data, sizeof(offset));
    }
    if (fseek(stdin, offset, SEEK_SET) != 0) {
        perror("cannot seek in the input");
        weft_source_close(source);
        return 1;
    }
    while (rc == WEFT_OK && fgets(order, sizeof(order), stdin) != NULL) {
        if (skip > 0) {
            skip--;
        } else if ((rc = weft_source_send(source, order, strcspn(order, "\n"))) == WEFT_OK) {
            offset = ftell(stdin);
            rc = weft_source_set_position(source, &offset, sizeof(offset));
        }
    }
    if (rc != WEFT_OK || (rc = weft_source_finish(source)) != WEFT_OK) {
        fprintf(stderr, "%s\n", weft_source_error(source));
    }
    weft_source_close(source);
    return rc;
}
