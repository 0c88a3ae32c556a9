/* The memory limit of this process's control group, as a container or a systemd unit sets it.
 *
 * Both versions of control groups are supported, at their usual mount points under /sys/fs/cgroup.
 * A group is also bound by the limits of its ancestors, so the smallest limit applies. Version 2
 * does not reveal the limits of groups outside a container. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Returns the limit in bytes. The result is larger than any machine's memory if there is no limit
 * or it cannot be read. `root` is prepended to every path, and is empty except in tests.
 * `only_hard` leaves out memory.high, above which the kernel only throttles a process. */
uint64_t cgroup_memory_limit(const char *root, bool only_hard);
