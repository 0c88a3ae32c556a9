#include "base/addr_posix.h"
#include "base/macros.h"
#include "tests/cmocka.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static struct addr addr_of(const char *text)
{
    struct addr addr;

    assert_true(addr_parse(bytes_text(text), &addr));
    return addr;
}

TEST(an_address_round_trips_through_sockaddr)
{
    static const char *const texts[] = {"0.0.0.0:0", "127.0.0.1:7741", "255.1.2.3:65535", "[::]:0",
            "[2001:db8::1]:7742", "[::ffff:10.0.0.1]:1"};

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct addr addr = addr_of(texts[i]);
        struct sockaddr_storage storage;
        struct addr again;
        socklen_t size = addr_posix_to_sockaddr(&addr, &storage);

        printf("  %s\n", texts[i]);
        assert_int_equal(size, addr.family == ADDR_IPV4 ? sizeof(struct sockaddr_in)
                                                        : sizeof(struct sockaddr_in6));
        assert_true(addr_posix_from_sockaddr((struct sockaddr *)&storage, &again));
        assert_true(addr_equal(&addr, &again));
    }
}

TEST(the_port_is_in_network_order)
{
    struct addr addr = addr_ipv4(10, 0, 0, 1, 0x1234);
    struct sockaddr_storage storage;
    struct sockaddr_in in;

    (void)addr_posix_to_sockaddr(&addr, &storage);
    memcpy(&in, &storage, sizeof(in));
    assert_memory_equal(&in.sin_port, "\x12\x34", 2);
    assert_memory_equal(&in.sin_addr, "\x0a\0\0\x01", 4);
}

TEST(scope_ids_and_other_families_are_rejected)
{
    struct sockaddr_in6 scoped = {.sin6_family = AF_INET6, .sin6_scope_id = 2};
    struct sockaddr other = {.sa_family = AF_UNIX};
    struct addr addr;

    assert_false(addr_posix_from_sockaddr((struct sockaddr *)&scoped, &addr));
    assert_false(addr_posix_from_sockaddr(&other, &addr));
}

TEST(mapping_and_unmapping_are_inverse)
{
    struct addr v4 = addr_of("10.0.0.2:80");
    struct addr v6 = addr_of("[2001:db8::2]:80");
    struct addr mapped = addr_map(&v4);
    struct addr expected = addr_of("[::ffff:10.0.0.2]:80");
    struct addr back = addr_unmap(&mapped);
    struct addr same = addr_map(&v6);

    assert_true(addr_equal(&mapped, &expected));
    assert_true(addr_equal(&back, &v4));
    assert_true(addr_equal(&same, &v6));
    same = addr_unmap(&v6);
    assert_true(addr_equal(&same, &v6));
    same = addr_unmap(&v4);
    assert_true(addr_equal(&same, &v4));
}

/* From now on the kernel answers as one that was started with ipv6.disable=1. */
static void remove_ipv6(void)
{
    struct sock_filter rules[] = {
            BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
            BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_socket, 0, 3),
            BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[0])),
            BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AF_INET6, 0, 1),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAFNOSUPPORT),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {.len = COUNT_OF(rules), .filter = rules};

    assert_int_equal(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), 0);
    assert_int_equal(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program), 0);
}

static bool listens(const char *at, enum addr_family family)
{
    struct addr addr = addr_of(at);
    struct addr bound[2] = {{.family = ADDR_NONE}};
    int tcp = addr_posix_listen(&addr, &bound[0], NULL);
    int udp = addr_posix_listen_udp(&addr, &bound[1], NULL);
    bool both = tcp >= 0 && udp >= 0 && bound[0].family == family && bound[1].family == family &&
                bound[0].port != 0;

    (void)close(tcp);
    (void)close(udp);
    return both;
}

TEST(a_system_without_ipv6_serves_ipv4_at_the_wildcard)
{
    pid_t child;
    int status;

    assert_true(listens("[::]:0", ADDR_IPV6));
    if (prctl(PR_GET_SECCOMP) < 0) {
        print_message("skipped because the test needs seccomp, which emulators do not provide\n");
        skip();
    }
    child = fork();
    if (child == 0) {
        remove_ipv6();
        _exit(listens("[::]:0", ADDR_IPV4) && !listens("[::1]:0", ADDR_IPV6) ? 0 : 1);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
}
