"""A program that loads the C library with dlopen(), and unloads it."""

import subprocess

from support import BUILD
from support.c_programs import compile_sources
from support.cluster import LIMIT_S, ClusterTest

PROGRAM = """
    #include <assert.h>
    #include <dlfcn.h>
    #include <weft.h>

    #define CALL(name, ...) ((__typeof__(name) *)dlsym(library, #name))(__VA_ARGS__)

    int main(int argc, char **argv)
    {
        assert(argc == 3 && dlopen(argv[1], RTLD_NOW | RTLD_NOLOAD) == NULL);
        void *library = dlopen(argv[1], RTLD_NOW);
        struct weft_peers *peers = CALL(weft_peers_open, argv[2], "mesh");
        struct weft_message message;

        assert(CALL(weft_peers_send_to, peers, 1, "loom", 4) == WEFT_OK);
        assert(dlclose(library) == 0);
        library = dlopen(argv[1], RTLD_NOW | RTLD_NOLOAD);
        assert(library != NULL);
        assert(CALL(weft_peers_recv, peers, &message) == WEFT_OK);
        CALL(weft_peers_close, peers);
    }
"""


class Unloading(ClusterTest):
    def test_open_handle_survives_dlclose(self):
        program = compile_sources(self.path("host"), self.path("host.c", PROGRAM),
                                  "-Wl,--as-needed", "-ldl")
        subprocess.run([program, f"{BUILD}/libweft.so", self.start_node(1).socket], check=True,
                       timeout=LIMIT_S)
