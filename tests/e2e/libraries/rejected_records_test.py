"""A C program cannot lose a rejected record by ignoring the result of its send."""

import subprocess

from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest

C = r"""
#include <assert.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <weft.h>

static struct weft_source *source;

static void *reject(void *unused)
{
    assert(weft_source_send_keyed(source, "a", 1, 1, 1) == WEFT_ERROR);
    return unused;
}

static void *commit(void *unused)
{
    assert(weft_source_send(source, "b", 1) == WEFT_OK);
    assert(weft_source_wait_for_commit(source) == WEFT_OK);
    return unused;
}

static void run_thread(void *(*function)(void *))
{
    pthread_t thread;

    assert(pthread_create(&thread, NULL, function, NULL) == 0 && pthread_join(thread, NULL) == 0);
}

int main(int count, char **arguments)
{
    const char *steps = arguments[count - 1];
    char text[512];

    source = weft_source_open(NULL, arguments[1], 1);
    for (; *steps != '\0'; steps++) {
        switch (*steps) {
        case 's': assert(weft_source_share(source) == WEFT_OK); break;
        case 'r': reject(NULL); break;
        case 'R': run_thread(reject); break;
        case 'c': commit(NULL); break;
        case 'C': run_thread(commit); break;
        case 'e': weft_source_copy_error(source, text, sizeof(text)); break;
        case 'w': assert(weft_source_wait_for_commit(source) == WEFT_ERROR); break;
        case 'x': weft_source_close(source); break;
        case 'f':
            if (weft_source_finish(source) != WEFT_OK) {
                fputs(weft_source_error(source), stderr);
                return 2;
            }
        }
    }
    return 0;
}
"""
REASON = "the program did not read the error; the latest reason: the key is not inside"


class RejectedRecords(ClusterTest):
    def setUp(self):
        super().setUp()
        self.node = self.start_node(1)
        self.program = compile_sources(self.path("sender"), self.path("sender.c", C), "-pthread")

    def start_sink(self, *options):
        return self.spawn(self.node, "recv", "notes", "--commit-to", self.path("output"), *options,
                          stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def check(self, steps, code, stage="notes"):
        program = self.start_process([self.program, stage, steps],
                                     {"WEFT_NODE_SOCKET": self.node.socket}, text=True,
                                     stderr=subprocess.PIPE)
        errors = program.communicate(timeout=LIMIT_S)[1]
        self.assertEqual((program.returncode, REASON in errors), (code, code != 0), errors)

    def test_program_succeeds_only_if_it_has_noticed_the_rejection(self):
        self.start_sink("--follow", "--commit-interval", "20ms")
        for name, steps, code in (
                ("finish after an unread error", "crf", 2),
                ("finish after a read error", "recf", 0),
                ("only the next wait fails", "rwcf", 2),
                ("the error of the wait is read", "rwecf", 0),
                ("other threads of a shared source commit", "sRCcef", 2),
                ("a thread of a shared source reads its error", "srecf", 0),
                ("an unshared source changes its thread", "Recf", 0),
                ("exit without finishing", "crr", 1),
                ("close without finishing", "crrx", 1),
                ("close because of the error", "crx", 0)):
            with self.subTest(name):
                self.check(steps, code)

    def test_finish_fails_without_waiting_for_a_sink(self):
        self.check("rf", 2, stage="unread")
