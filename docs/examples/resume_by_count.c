/* A named source that sends the lines of its standard input. When it is run again, it skips the
 * lines that are committed.
 *
 *     cc resume_by_count.c -o resume_by_count -lweft */
#include <stdio.h>
#include <string.h>
#include <weft.h>

int main(void)
{
    struct weft_source *source = weft_source_open_named(NULL, "orders", 1, "import");
    uint64_t number = 0;
    uint64_t committed;
    char order[4096];
    int rc = weft_source_committed(source, &committed);

    while (rc == WEFT_OK && fgets(order, sizeof(order), stdin) != NULL) {
        if (number++ >= committed) {
            rc = weft_source_send(source, order, strcspn(order, "\n"));
        }
    }
    if (rc != WEFT_OK || (rc = weft_source_finish(source)) != WEFT_OK) {
        fprintf(stderr, "%s\n", weft_source_error(source));
    }
    weft_source_close(source);
    return rc;
}
