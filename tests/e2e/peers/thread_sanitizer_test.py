"""The C library under ThreadSanitizer, which needs a build of its own."""

import subprocess

from support import ROOT
from support.cluster import LIMIT_S, ClusterTest

FLAGS = ["-g", "-fsanitize=thread"]


class MovingHandles(ClusterTest):
    is_release_check = True
    usual_seconds = 60
    slots = 5

    def build(self):
        folder, program = self.path("build"), self.path("moving_handles")
        for command in (
            ["cmake", "-G", "Ninja", "-S", ROOT, "-B", folder, "-DWEFT_TESTS=OFF",
             "-DCMAKE_BUILD_TYPE=Debug", f"-DCMAKE_C_FLAGS={' '.join(FLAGS)}"],
            ["cmake", "--build", folder, "--target", "libweft"],
            ["cc", *FLAGS, "-pthread", f"{ROOT}/tests/e2e/peers/moving_handles.c", "-o", program,
             "-I", ROOT, "-L", folder, "-lweft", f"-Wl,-rpath,{folder}"],
        ):
            result = subprocess.run(command, check=False, capture_output=True, text=True)
            self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return program

    def test_handles_move_between_threads_and_close_without_a_race(self):
        program = self.start_process(
            [self.build()], {"WEFT_NODE_SOCKET": self.start_node(1).socket},
            stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output, reports = program.communicate(timeout=4 * LIMIT_S)
        self.assertEqual((program.returncode, output), (0, b"600 turns\n"), reports.decode())
