/* Resources of the admin HTTP server, and the hosts that it answers without a token. */
#include "base/macros.h"
#include "node/http/resource.h"
#include "tests/cmocka.h"

TEST(path_and_method_select_the_route)
{
    const struct admin_resource *resource = admin_resource_find("PUT", "/v1/kv/a/b");

    assert_non_null(resource);
    assert_int_equal(resource->command, REQUEST_KV_SET);
    assert_int_equal(resource->access, ADMIN_WRITE);
    assert_true(bytes_equal_text(admin_resource_key(resource, "/v1/kv/a/b"), "a/b"));
    assert_int_equal(admin_resource_find("GET", "/v1/kv")->command, REQUEST_KV_LS);
    assert_ptr_equal(admin_resource_find("HEAD", "/livez"), admin_resource_find("GET", "/livez"));
}

TEST(unknown_path_differs_from_unknown_method)
{
    static const char *const unknown[] = {
            "", "//", "/v1/kv/", "/v1/infos", "/v1/info/", "/v1", "livez"};
    char methods[ADMIN_METHODS_BYTES];

    for (size_t i = 0; i < COUNT_OF(unknown); i++) {
        assert_null(admin_resource_find("GET", unknown[i]));
        assert_false(admin_resource_methods(unknown[i], methods));
    }
    assert_null(admin_resource_find("DELETE", "/v1/leave"));
    assert_true(admin_resource_methods("/v1/leave", methods));
    assert_string_equal(methods, "POST");
    assert_true(admin_resource_methods("/v1/kv/a/b", methods));
    assert_string_equal(methods, "GET, HEAD, PUT, DELETE");
}
