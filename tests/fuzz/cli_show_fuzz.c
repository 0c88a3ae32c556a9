/* Any text as a node's answer, printed as text: no control character of it reaches the
 * terminal. The first byte chooses the kind of the answer. */
#include <stdio.h>
#include <string.h>

#include "cli/common/show.h"
#include "tests/fuzz/expand.h"

static const struct columns_style plain = {0};

static void show(size_t what, struct bytes json, FILE *out)
{
    switch (what) {
    case 0:
        show_answer(show_members, json, &plain, out);
        break;
    case 1:
        show_answer(show_info, json, &plain, out);
        break;
    case 2:
        show_answer(show_keys, json, &plain, out);
        break;
    case 3:
        show_answer(show_health, json, &plain, out);
        break;
    case 4:
        show_answer(show_barrier, json, &plain, out);
        break;
    case 5:
        show_answer(show_checkpoints, json, &plain, out);
        break;
    }
}

/* Of an answer that is JSON; any other text is printed as it is. */
static void assert_harmless(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        assert(text.data[i] == '\n' || (text.data[i] >= 0x20 && text.data[i] != 0x7f));
    }
}

static void try_answer(struct bytes input)
{
    struct reader r = reader_of(input);
    size_t what = fuzz_below(&r, 6);
    char *text = NULL;
    size_t text_size;
    FILE *out = open_memstream(&text, &text_size);

    assert(out != NULL);
    show(what, r.rest, out);
    (void)fclose(out);
    assert_harmless(bytes_of(text, text_size));
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return fuzz_run_expanded(try_answer, bytes_of(data, size), FUZZ_EXPANDED_MAX);
}
