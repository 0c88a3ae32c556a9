/* The memory limit of a control group, read from imitations of /proc and /sys. */
#define _GNU_SOURCE /* nftw */
#include <ftw.h>
#include <limits.h>
#include <sys/stat.h>

#include "node/daemon/cgroup_posix.h"
#include "tests/cmocka.h"

#define GROUPS "/proc/self/cgroup"
#define V1 "/sys/fs/cgroup/memory"
#define V2 "/sys/fs/cgroup"
#define V1_UNLIMITED "9223372036854771712\n"

static int make_root(void **state)
{
    *state = mkdtemp(strdup("/tmp/weft-cgroup-XXXXXX"));
    return *state == NULL;
}

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *walk)
{
    return remove(path);
}

static int remove_root(void **state)
{
    int code = nftw(*state, remove_entry, 8, FTW_DEPTH | FTW_PHYS);

    free(*state);
    return code;
}

#define TREE_TEST(name) TEST_WITH(name, make_root, remove_root)

/* Writes a file below the root, and creates its directories. */
static void put(const char *root, const char *name, const char *text)
{
    char path[PATH_MAX];
    FILE *file;

    (void)snprintf(path, sizeof(path), "%s%s", root, name);
    for (char *slash = path + strlen(root); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    file = fopen(path, "w");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

TREE_TEST(missing_files_mean_no_limit)
{
    assert_int_equal(cgroup_memory_limit(*state, false), UINT64_MAX);
    put(*state, GROUPS, "4:memory:/a\n0::/a\n");
    assert_int_equal(cgroup_memory_limit(*state, false), UINT64_MAX);
}

TREE_TEST(version_2_has_the_smallest_limit_of_all_ancestors)
{
    put(*state, GROUPS, "0::/a.slice/b:c.slice/weft.service\n");
    put(*state, V2 "/a.slice/other.slice/memory.max", "1\n");
    put(*state, V2 "/a.slice/b:c.slice/weft.service/memory.max", "max\n");
    assert_int_equal(cgroup_memory_limit(*state, false), UINT64_MAX);
    put(*state, V2 "/a.slice/b:c.slice/weft.service/memory.max", "4000\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 4000);
    put(*state, V2 "/a.slice/memory.max", "3000\n");
    put(*state, V2 "/a.slice/b:c.slice/memory.max", "5000\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 3000);
    put(*state, V2 "/a.slice/b:c.slice/memory.high", "2000\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 2000);
    assert_int_equal(cgroup_memory_limit(*state, true), 3000);
}

TREE_TEST(version_1_follows_only_the_memory_controller)
{
    put(*state, GROUPS, "5:cpu,cpuacct:/other\n4:blkio,memory:/a/b\n1:name=memory:/other\n0::/\n");
    put(*state, V1 "/other/memory.limit_in_bytes", "1\n");
    put(*state, V1 "/memory.limit_in_bytes", V1_UNLIMITED);
    put(*state, V1 "/a/b/memory.limit_in_bytes", "4000\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 4000);
    put(*state, V1 "/a/memory.limit_in_bytes", "3000\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 3000);
}

TREE_TEST(container_with_a_namespace_has_its_limit_at_the_mount_point)
{
    put(*state, GROUPS, "0::/\n");
    put(*state, V2 "/memory.max", "4000\n");
    put(*state, "/sys/fs/memory.max", "1\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 4000);
}

TREE_TEST(container_without_a_namespace_sees_only_its_subtree)
{
    put(*state, GROUPS, "4:memory:/docker/1f2e\n");
    put(*state, V1 "/memory.limit_in_bytes", "4000\n");
    put(*state, V1 "/app/memory.limit_in_bytes", "3000\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 4000);
    put(*state, GROUPS, "4:memory:/docker/1f2e/app\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 3000);
}

TREE_TEST(version_1_reveals_the_limit_of_a_hidden_ancestor)
{
    put(*state, GROUPS, "4:memory:/pod/1f2e\n");
    put(*state, V1 "/memory.limit_in_bytes", V1_UNLIMITED);
    put(*state, V1 "/memory.stat",
            "cache 1\nhierarchical_memory_limit 4000\nhierarchical_memsw_limit 8000\n");
    assert_int_equal(cgroup_memory_limit(*state, false), 4000);
}

TREE_TEST(malformed_lines_are_ignored)
{
    put(*state, GROUPS, "\n:\n0:\n0::\n4:memory\n4:memory:a\n0::/a");
    put(*state, V1 "/memory.limit_in_bytes", "1\n");
    put(*state, V2 "/memory.max", "-1\n");
    put(*state, V2 "/memory.high", "");
    put(*state, V2 "/a/memory.high", "99999999999999999999999\n");
    put(*state, V2 "/a/memory.max", "4000");
    assert_int_equal(cgroup_memory_limit(*state, false), 4000);
}
