/* Any text as what a node finds in its data_dir: it is a memory or refused with
 * a sentence, what is kept beside it is there in the next life, and no decision
 * is ever turned round. The input is the files, one behind the other; the last of
 * them chooses what is kept, too. */
#include <dirent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "node/daemon/store_posix.h"
#include "tests/fuzz/fuzz.h"

enum {
    PATH_BYTES = 512,
};

static const char *path_of(const char *dir, const char *name, char path[static PATH_BYTES])
{
    (void)snprintf(path, PATH_BYTES, "%s/%s", dir, name);
    return path;
}

/* Without a text there is no file. */
static void write_file(const char *dir, const char *name, struct bytes text)
{
    char path[PATH_BYTES];
    FILE *file;

    if (text.size == 0) {
        return;
    }
    file = fopen(path_of(dir, name, path), "wb");
    assert(file != NULL);
    assert(fwrite(text.data, text.size, 1, file) == 1);
    assert(fclose(file) == 0);
}

static void remove_all(const char *dir)
{
    DIR *directory = opendir(dir);
    struct dirent *entry;
    char path[PATH_BYTES];

    assert(directory != NULL);
    while ((entry = readdir(directory)) != NULL) {
        if (entry->d_name[0] != '.') {
            (void)unlink(path_of(dir, entry->d_name, path));
        }
    }
    (void)closedir(directory);
    assert(rmdir(dir) == 0);
}

static bool is_same(const struct checkpoint_decision *a, const struct checkpoint_decision *b)
{
    return a->leader == b->leader && a->generation == b->generation && a->epoch == b->epoch &&
           a->is_committed == b->is_committed;
}

/* The same memory again; and its latest decision, which stays as it is. */
static void live_again(const char *dir, const struct store *before)
{
    struct store s;
    struct checkpoint_decision last;
    struct error err;

    assert(store_open(&s, dir, false, &err) == 0);
    assert(s.id == before->id && s.generation == before->generation);
    assert(s.decisions_count == before->decisions_count);
    for (size_t i = 0; i < s.decisions_count; i++) {
        assert(is_same(&s.decisions[i], &before->decisions[i]));
        assert(s.decisions[i].leader != 0);
    }
    last = s.decisions[s.decisions_count - 1];
    last.is_committed = !last.is_committed;
    assert(store_write_decision(&s, &last, &err) == ERR_INVALID);
    store_close(&s);
}

static void live(const char *dir, struct reader *r)
{
    struct checkpoint_decision decision = {.leader = 1 + fuzz_below(r, 3),
            .generation = fuzz_number(r),
            .epoch = fuzz_number(r),
            .is_committed = fuzz_is(r)};
    struct store s;
    struct error err;

    if (store_open(&s, dir, false, &err) != 0) {
        assert(err.text[0] != '\0');
        return;
    }
    assert(s.decisions_count <= STORE_DECISIONS_MAX);
    assert(store_write_identity(&s, 1 + fuzz_below(r, 9), fuzz_number(r), &err) == 0);
    if (store_write_decision(&s, &decision, &err) == 0) {
        assert(is_same(&s.decisions[s.decisions_count - 1], &decision));
    }
    store_close(&s);
    if (s.decisions_count > 0) {
        live_again(dir, &s);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, size));
    char in_memory[] = "/dev/shm/weft-fuzz-XXXXXX"; /* where a sync is cheap */
    char on_disk[] = "/tmp/weft-fuzz-XXXXXX";
    const char *dir = mkdtemp(in_memory);

    if (dir == NULL) {
        dir = mkdtemp(on_disk);
    }
    assert(dir != NULL);
    write_file(dir, "identity", fuzz_bytes(&r, 64));
    write_file(dir, "promise", fuzz_bytes(&r, 32));
    write_file(dir, "decisions", r.rest);
    live(dir, &r);
    remove_all(dir);
    return 0;
}
