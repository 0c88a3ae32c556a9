"""The C library under ThreadSanitizer, which needs a build of its own."""

import subprocess

from support import ROOT
from support.cluster import LIMIT_S, ClusterTest

FLAGS = ["-g", "-fsanitize=thread"]


class Races(ClusterTest):
    is_release_check = True
    usual_seconds = 120
    slots = 5

    def run_tool(self, *command):
        result = subprocess.run(command, check=False, capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def check_program(self, arguments, env):
        """Compiles and runs a program, and returns its output."""
        folder, program = self.path("build"), self.path("program")
        self.run_tool("cc", *FLAGS, "-pthread", *arguments, "-o", program, "-I", ROOT, "-L", folder,
                      "-lweft", f"-Wl,-rpath,{folder}")
        process = self.start_process([program, "tasks"], env, text=True,
                                     stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output, reports = process.communicate(timeout=8 * LIMIT_S)
        self.assertEqual(process.returncode, 0, output + reports)
        return output

    def test_handles_and_tasks_move_between_threads_without_a_race(self):
        self.run_tool("cmake", "-G", "Ninja", "-S", ROOT, "-B", self.path("build"),
                      "-DWEFT_TESTS=OFF", "-DCMAKE_BUILD_TYPE=Debug",
                      f"-DCMAKE_C_FLAGS={' '.join(FLAGS)}")
        self.run_tool("cmake", "--build", self.path("build"), "--target", "libweft")
        nodes = self.start_nodes(3)
        env = {f"SOCKET_{node.number}": node.socket for node in nodes}
        env["WEFT_NODE_SOCKET"] = nodes[0].socket
        self.assertEqual(self.check_program([f"{ROOT}/tests/e2e/peers/moving_handles.c"], env),
                         "600 turns\n")
        names = self.path("tasks.inc", "TEST_SOURCE(tasks)\n")
        self.assertIn("cancelled", self.check_program(
            [f"{ROOT}/tests/tests.c", f"{ROOT}/tests/e2e/peers/c/tasks.c", f'-DTESTS="{names}"',
             '-DTEST_FILE="tasks"', "-lcmocka"], env))
