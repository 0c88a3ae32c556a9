"""The C library under ThreadSanitizer, which needs a build of its own."""

import subprocess

from support import ROOT
from support.cluster import LIMIT_S, ClusterTest
from support.embedded import environment_of

FLAGS = ["-g", "-fsanitize=thread"]
EMBED = f"{ROOT}/tests/e2e/embedded/embed.c"


class Races(ClusterTest):
    is_release_check = True
    usual_seconds = 120
    slots = 5

    def run_tool(self, *command):
        result = subprocess.run(command, check=False, capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def check_program(self, arguments, env, name="tasks"):
        """Compiles and runs a program, and returns its output."""
        folder, program = self.path("build"), self.path("program")
        self.run_tool("cc", *FLAGS, "-pthread", *arguments, "-o", program, "-I", ROOT, "-L", folder,
                      "-lweft-embedded", "-lweft", f"-Wl,-rpath,{folder}")
        process = self.start_process([program, name], env, text=True, cwd=self.cluster.dir,
                                     stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output, reports = process.communicate(timeout=8 * LIMIT_S)
        self.assertEqual(process.returncode, 0, output + reports)
        return output

    def check_file(self, folder, name, env):
        names = self.path("names.inc", f"TEST_SOURCE({name})\n")
        return self.check_program(
            [f"{ROOT}/tests/tests.c", f"{ROOT}/tests/e2e/{folder}/{name}.c", EMBED,
             f'-DTESTS="{names}"', f'-DTEST_FILE="{name}"', "-lcmocka"], env, name)

    def test_handles_and_tasks_move_between_threads_without_a_race(self):
        self.run_tool("cmake", "-G", "Ninja", "-S", ROOT, "-B", self.path("build"),
                      "-DWEFT_TESTS=OFF", "-DCMAKE_BUILD_TYPE=Debug",
                      f"-DCMAKE_C_FLAGS={' '.join(FLAGS)}")
        self.run_tool("cmake", "--build", self.path("build"), "--target", "libweft_embedded")
        nodes = [self.start_node(1), self.cluster.node(2), self.cluster.node(3)]
        env = {f"SOCKET_{node.number}": node.socket for node in nodes}
        env |= environment_of(*nodes[1:])
        self.assertIn("cancelled", self.check_file("peers/c", "tasks", env))
        self.check_file("peers/c", "loans", env)
        self.check_file("embedded", "zero_copy", {})
        alone = self.cluster.node(1, seeds=[])
        for env in ({"WEFT_NODE_SOCKET": nodes[0].socket},
                    {"WEFT_NODE_SOCKET": alone.socket, **environment_of(alone)}):
            self.assertEqual(
                self.check_program([f"{ROOT}/tests/e2e/peers/moving_handles.c", EMBED], env),
                "600 turns\n")
