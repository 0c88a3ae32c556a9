/* Any text as a request at the local socket: it is read or refused with a
 * sentence, and asked again in our own words it is the same request. */
#include <stdlib.h>

#include "api/request_json.h"
#include "tests/fuzz/expand.h"

static void ask_again(const struct request *r)
{
    char *json = request_format(r);
    struct request again;

    assert(request_parse(&again, bytes_text(json), NULL) == 0);
    assert(again.command == r->command && again.node == r->node);
    assert(bytes_equal(again.key, r->key) && bytes_equal(again.value, r->value));
    assert(bytes_equal(again.prefix, r->prefix) && again.wait == r->wait);
    assert(again.ttl == r->ttl && again.all == r->all && again.dead == r->dead);
    assert(r->command != REQUEST_FORGET_SOURCE ||
            (bytes_equal(again.stage, r->stage) && bytes_equal(again.name, r->name)));
    request_close(&again);
    free(json);
}

static void try_request(struct bytes input)
{
    struct request r;
    struct error err;

    if (request_parse(&r, input, &err) != 0) {
        assert(err.text[0] != '\0' && bytes_is_utf8(bytes_text(err.text)));
        return;
    }
    assert(bytes_is_utf8(r.key) && bytes_is_utf8(r.value));
    assert(bytes_is_utf8(r.prefix));
    if (r.report.directory.size > 0) {
        const struct request_progress *p = &r.report.progress;

        assert(r.report.directory.data[0] == '/' || request_report_kind_is_database(r.report.kind));
        assert(bytes_is_utf8(r.report.directory) && bytes_is_utf8(r.report.error));
        assert(p->partition < p->partitions || p->partitions == ROW_UNKNOWN);
    }
    ask_again(&r);
    request_close(&r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return fuzz_run_expanded(try_request, bytes_of(data, size), FUZZ_EXPANDED_MAX);
}
