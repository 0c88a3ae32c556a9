"""Settings files from templates, and mistakes with keys and addresses."""

import secrets
import socket
import subprocess

from support.cluster import WEFT, ClusterTest

DONE, CONFIG = 0, 78


class Settings(ClusterTest):
    def weft(self, *args: str) -> tuple[int, str]:
        result = subprocess.run([WEFT, *args], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                text=True, timeout=60, check=False)
        return result.returncode, result.stdout

    def test_long_and_empty_seed_lines_keep_all_seeds(self) -> None:
        seeds = [f"machine-{n}.cluster.example.test:7741" for n in range(20)]
        path = self.path("w.ini", f"[cluster]\nseed = {' '.join(seeds)}\nseed =\n")
        code, said = self.weft("check-config", path, "--show")
        self.assertEqual(code, DONE, said)
        self.assertEqual([line[7:] for line in said.splitlines() if line[:7] == "seed = "], seeds)

    def test_secret_in_place_of_its_file_is_not_printed(self) -> None:
        key, node = secrets.token_hex(32), self.cluster.node(1).start()
        for args in (["run", "-s", f"security.key_file={key}"],
                     ["run", "-s", f"security.key_file={key} # production"],
                     ["check-config", "-s", f"admin.token_file={key}"],
                     ["check-config", self.key_file(key=key)],
                     ["keys", "add", key, "-S", node.socket],
                     ["send", "s", "--listen", "127.0.0.1:0", "--token-file", key]):
            code, said = self.weft(*args)
            self.assertNotEqual(code, DONE, said)
            self.assertIn("****", said)
            self.assertNotIn(key[:16], said)

    def test_key_file_that_every_user_can_change_is_refused(self) -> None:
        path = self.path("weft.key", secrets.token_hex(32), 0o602)
        code, said = self.weft("run", "-s", f"security.key_file={path}")
        self.assertEqual(code, CONFIG, said)
        self.assertIn("can be changed by every user", said)

    def test_ipv6_address_that_ends_in_the_bound_port_needs_brackets(self) -> None:
        try:
            socket.socket(socket.AF_INET6).close()
        except OSError:
            self.skipTest("this machine has no IPv6")
        code, said = self.weft("check-config", "-s", "gossip.advertise=2001:db8::1:7741")
        self.assertEqual(code, CONFIG, said)
        self.assertIn("write [2001:db8::1]:7741, or [2001:db8::1:7741]:7741", said)
        for value in ("[2001:db8::1]:7741", "[2001:db8::1:7741]:7741", "2001:db8::1:7742",
                      "2001:db8::7741"):
            self.assertEqual(self.weft("check-config", "-s", f"gossip.advertise={value}")[0], DONE)
