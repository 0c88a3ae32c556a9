#define _GNU_SOURCE /* memfd_create and seals */

#include "node/daemon/shared_memory_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "base/files/descriptor_posix.h"
#include "shuffle/wire/area_frames.h"

uint8_t *shared_memory_map(size_t bytes, int *fd)
{
    const char *name = bytes < SHUFFLE_SHARED_MIN_BYTES ? "weft-acks" : "weft-area";
    void *memory = MAP_FAILED;
    struct rlimit limit;

    if (getrlimit(RLIMIT_FSIZE, &limit) != 0 || limit.rlim_cur < bytes) {
        return NULL; /* A larger file would raise SIGXFSZ. */
    }
    *fd = memfd_create(name, MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (*fd >= 0 && ftruncate(*fd, (off_t)bytes) == 0 &&
            fcntl(*fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) == 0) {
        memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, *fd, 0);
    }
    if (memory == MAP_FAILED) {
        descriptor_close(fd);
        return NULL;
    }
    (void)madvise(memory, bytes, MADV_DONTFORK);
    return memory;
}

void shared_memory_release_pages(uint8_t *memory, size_t bytes)
{
    (void)madvise(memory, bytes, MADV_DONTNEED);
}

void shared_memory_unmap(uint8_t *memory, size_t bytes)
{
    (void)munmap(memory, bytes);
}

static ssize_t send_with(int socket, struct msghdr message, int fd)
{
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(fd))] = {0};
    struct cmsghdr *header;

    message.msg_control = control;
    message.msg_controllen = sizeof(control);
    header = CMSG_FIRSTHDR(&message);
    header->cmsg_level = SOL_SOCKET;
    header->cmsg_type = SCM_RIGHTS;
    header->cmsg_len = CMSG_LEN(sizeof(fd));
    memcpy(CMSG_DATA(header), &fd, sizeof(fd));
    return sendmsg(socket, &message, MSG_NOSIGNAL);
}

ssize_t shared_memory_send(int socket, const struct msghdr *message, int *fd)
{
    if (*fd >= 0) {
        ssize_t size = send_with(socket, *message, *fd);

        if (size < 0 && (errno == EAGAIN || errno == EINTR)) {
            return size;
        }
        descriptor_close(fd);
        if (size >= 0) {
            return size;
        }
    }
    return sendmsg(socket, message, MSG_NOSIGNAL);
}
