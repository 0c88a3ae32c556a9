"""Without a cluster key or a token, only the users who may open a node's socket are trusted."""

import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

from support import machine
from support.admin import ask, port_of, served
from support.cluster import LIMIT_S, ClusterTest, agree, wait_until
from support.machine import needs
from support.ports import free_port
from support.process import freeze
from support.released import V0_16, released_weft
from support.users import as_user, public_weft

ROOT, OWNER, FRIEND, STRANGER = 0, 45671, 45672, 45673
GROUP = 45680  # The user database of these tests lists OWNER and FRIEND as its members.
# The user 65534 of this namespace looks the same as all the users that it does not map.
AS_UNKNOWN_USER = ["unshare", "--map-user=65534", "--map-group=65534"]
REQUEST = """
import http.client, sys
connection = http.client.HTTPConnection(sys.argv[1], timeout=60)
connection.request(*sys.argv[2:])
answer = connection.getresponse()
print(answer.status, answer.read().decode())
"""


def setUpModule():
    if machine.has("network") and machine.has("mounts"):
        machine.isolate_network()
        machine.isolate_mounts()


def log_in(user):
    return as_user(user, GROUP) if user in (OWNER, FRIEND) else as_user(user)


def refusal_of(user):
    return f"refusing to exchange traffic with user {user}, who may not open the node's socket"


@needs("users", "network", "mounts")
class UsersTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.weft = public_weft(self.cluster)
        self.extend("/etc/passwd", "".join(f"u{user}:x:{user}:{user}::/:/bin/sh\n"
                                           for user in (OWNER, FRIEND, STRANGER)))
        self.extend("/etc/group", f"loom:x:{GROUP}:u{OWNER},u{FRIEND}\n")

    def extend(self, path, lines):
        copy = shutil.copy(path, self.cluster.dir)
        with open(copy, "a", encoding="utf-8") as f:
            f.write(lines)
        subprocess.run(["mount", "--bind", copy, path], check=True)
        self.addCleanup(subprocess.run, ["umount", path], check=True)

    def start(self, number, user, *launcher, **settings):
        node = self.cluster.node(number, **{
            "weft": self.weft, "launcher": [*log_in(user), *launcher], "admin.bind": "",
            "cluster.new": "yes", **settings})
        os.chown(node.dir, user, user)
        node.settings.setdefault("node.data_dir", os.path.join(node.dir, "data"))
        return node.start()

    def assert_carries(self, source, sink):
        receiver = self.spawn(sink, "recv", "words")
        self.assertEqual(source.run("send", "words", input=b"warp\n").returncode, 0)
        self.assertEqual(receiver.communicate(timeout=LIMIT_S)[0], b"warp\n")

    def request(self, user, *request):
        """Returns the status and the body of the answer."""
        command = [*log_in(user), "/usr/bin/python3", "-c", REQUEST, *request]
        status, body = subprocess.check_output(command, text=True).split(" ", 1)
        return int(status), body


class Nodes(UsersTest):
    def test_gossip_of_another_user_is_refused(self):
        for number, host in ((1, "127.0.0.1"), (3, "[::1]")):
            def ports():
                return {f"{kind}.bind": f"{host}:{free_port()}" for kind in ("gossip", "shuffle")}
            own = self.start(number, OWNER, seeds=[], **ports())
            other = self.start(number + 1, STRANGER, seeds=[own.gossip_addr()], **ports(),
                               **{"security.insecure": "yes"})
            wait_until("it is refused", lambda: own.info()["gossip"]["dropped"]["udp_refused"] > 2)
            self.assertEqual(own.log().count(refusal_of(STRANGER)), 1)
            self.assertEqual((len(own.members()), len(other.members())), (1, 1))

    def test_nothing_is_sent_to_a_seed_of_another_user(self):
        port = free_port()
        other = self.start(1, STRANGER, **{
            "security.insecure": "yes", "gossip.bind": f"[::]:{port}", "shuffle.bind": "[::]:0"})
        own = self.start(2, OWNER, seeds=[f"127.0.0.1:{port}"])
        wait_until("it refuses", lambda: refusal_of(STRANGER) in own.log())
        self.assertEqual(other.info()["gossip"]["received"]["packets"], 0)

    def test_connection_from_another_user_is_closed(self):
        node = self.start(1, OWNER)
        command = [*log_in(STRANGER), "/usr/bin/python3", "-c", REQUEST,
                   node.info()["shuffle"]["addr"], "GET", "/"]
        self.assertEqual(subprocess.run(command, capture_output=True, check=False).returncode, 1)
        self.assertIn(refusal_of(STRANGER), node.log())
        self.assertEqual(sum(node.info()["shuffle"]["dropped"].values()), 0)  # Nothing was parsed.

    def test_nothing_is_sent_to_another_user_at_the_address_of_a_member(self):
        other = self.start(2, STRANGER, **{"security.insecure": "yes"})
        own = self.start(1, OWNER, seeds=[])
        self.start(2, OWNER, seeds=[own.gossip_addr()],
                   **{"shuffle.advertise": other.info()["shuffle"]["addr"]})
        wait_until("it refuses", lambda: refusal_of(STRANGER) in own.log())
        self.assertEqual(other.info()["shuffle"]["received"]["frames"], 0)

    def test_members_of_the_socket_group_and_root_form_a_cluster(self):
        nodes = [self.start(number, user, **{"node.socket_group": GROUP})
                 for number, user in ((1, OWNER), (2, FRIEND), (3, ROOT))]
        agree(nodes, [1, 2, 3])
        self.assert_carries(nodes[0], nodes[1])

    def test_different_users_form_a_cluster_with_a_key_or_if_insecure(self):
        key = self.key_file()
        os.chown(key, OWNER, STRANGER)
        os.chmod(key, 0o640)
        os.chmod(os.path.dirname(key), 0o755)
        for settings in ({"security.key_file": key}, {"security.insecure": "yes"}):
            one = self.start(1, OWNER, seeds=[], **settings)
            two = self.start(2, STRANGER, seeds=[one.gossip_addr()], **settings)
            agree([one, two], [1, 2])
            self.assert_carries(one, two)

    def test_own_node_on_a_dual_stack_wildcard_is_trusted(self):
        one = self.start(1, OWNER)
        gossip, shuffle = free_port(), free_port()
        two = self.start(2, OWNER, **{
            "security.insecure": "yes", "gossip.bind": f"[::]:{gossip}",
            "shuffle.bind": f"[::]:{shuffle}", "gossip.advertise": f"127.0.0.1:{gossip}"})
        agree([one, two], [1, 2])
        self.assert_carries(one, two)

    def test_closed_socket_is_trusted_only_if_it_was_seen_open(self):
        node = self.start(1, OWNER)
        host, port = node.gossip_addr().split(":")

        def counts():
            gossip = node.info()["gossip"]
            return gossip["received"]["packets"], gossip["dropped"]["udp_refused"]

        with socket.socket(type=socket.SOCK_DGRAM) as known:
            known.sendto(b"first", (host, int(port)))
            wait_until("it is read", lambda: counts() == (1, 0))
            node.freeze()
            known.sendto(b"last", (host, int(port)))
            with socket.socket(type=socket.SOCK_DGRAM) as unknown:
                unknown.sendto(b"only", (host, int(port)))
        node.thaw()
        wait_until("one is read and one refused", lambda: counts() == (2, 1))

    @needs("namespaces")
    def test_node_that_cannot_tell_the_user_refuses_everybody_and_says_so(self):
        one = self.start(1, ROOT, *AS_UNKNOWN_USER, **{"admin.bind": "127.0.0.1:0"})
        self.start(2, ROOT)
        wait_until("it refuses", lambda: one.info()["gossip"]["dropped"]["udp_refused"] > 0)
        self.assertEqual(len(one.members()), 1)
        self.assertIn("refuses all other nodes, because this process runs as user 65534", one.log())
        answer = ask(one, "GET", "/v1/kv", token=None)
        self.assertEqual(answer.status, 403)
        self.assertIn("runs as user 65534", answer.text)
        listener = subprocess.run(
            [*AS_UNKNOWN_USER, *one.command("send", "words", "--listen", "127.0.0.1:0")],
            capture_output=True, text=True, timeout=LIMIT_S, check=False)
        self.assertEqual(listener.returncode, 1)
        self.assertRegex(listener.stderr, "runs as user 65534.*add --token-file")

    @needs("namespaces")
    def test_node_that_must_refuse_its_seeds_does_not_start(self):
        port = free_port()
        alone = self.start(1, ROOT, *AS_UNKNOWN_USER, seeds=[f"localhost:{port}"],
                           **{"gossip.bind": f"127.0.0.1:{port}"})
        agree([alone], [1])
        joining = self.cluster.node(2, launcher=AS_UNKNOWN_USER).start(wait=False)
        self.assertEqual(joining.process.wait(LIMIT_S), 1)
        self.assertRegex(joining.log(), "cannot join .* runs as user 65534 .* security.key_file")


@needs(V0_16)
class ReleasedNodes(UsersTest):
    def test_own_node_of_the_last_release_is_trusted(self):
        released = shutil.copy(released_weft(V0_16), os.path.join(self.cluster.dir, "released"))
        old, new = self.start(1, OWNER, weft=released), self.start(2, OWNER)
        agree([old, new], [1, 2])
        self.assert_carries(old, new)


class Http(UsersTest):
    def test_data_are_served_to_the_users_of_the_socket_and_metrics_to_all(self):
        for number, host, group in ((1, "127.0.0.1", ""), (2, "[::1]", GROUP), (3, "[::]", GROUP)):
            node = self.start(number, OWNER, seeds=[], **{
                "admin.bind": f"{host}:0", "node.socket_group": group})
            node.set("colour", "madder")
            address = f"{'127.0.0.1' if host == '[::]' else host}:{port_of(node)}"
            for user, is_trusted in ((OWNER, True), (ROOT, True), (FRIEND, group == GROUP),
                                     (STRANGER, False)):
                status, body = self.request(user, address, "GET", "/v1/kv")
                self.assertEqual(status, 200 if is_trusted else 403)
                self.assertEqual("madder" in body, is_trusted)
            for path in ("/livez", "/metrics"):
                self.assertEqual(self.request(STRANGER, address, "GET", path)[0], 200)

    def test_published_metrics_need_a_token_only_if_the_node_has_one(self):
        for number, settings, statuses in ((1, {}, [200, 403]),
                                           (2, served(self.cluster), [401, 401])):
            node = self.cluster.node(number, **{**settings, "admin.bind": "0.0.0.0:0"}).start()
            self.assertEqual([ask(node, "GET", path, token=None, Host="a:7743").status
                              for path in ("/metrics", "/v1/kv")], statuses)

    def listen(self, node, user):
        """Starts a listener and its sink. Returns the listener's process and its address."""
        address = f"127.0.0.1:{free_port()}"
        self.spawn(node, "recv", "orders", "--commit-to", self.path("out"), "--follow")
        listener = self.start_process(
            [*log_in(user), *node.command("send", "orders", "--listen", address)],
            stderr=self.enterContext(open(self.path("listener.log"), "wb")))
        wait_until("it listens", lambda: "0A" in self.states_of(address))
        return listener, address

    @staticmethod
    def states_of(address):
        with open("/proc/net/tcp", encoding="ascii") as table:
            return re.findall(rf": \w+:{int(address.split(':')[1]):04X} \S+ (\w\w)", table.read())

    def committed(self):
        return sorted(subprocess.check_output(f"cat {self.path('out')}/*", shell=True).split())

    def test_listener_accepts_the_users_of_the_socket(self):
        node = self.start(1, OWNER, **{"node.socket_group": GROUP})
        _, address = self.listen(node, ROOT)
        for user, status in ((STRANGER, 403), (ROOT, 200), (OWNER, 200), (FRIEND, 200)):
            self.assertEqual(self.request(user, address, "POST", "/", str(user))[0], status)
        self.assertEqual(self.committed(), [b"%d" % user for user in (ROOT, OWNER, FRIEND)])

    def test_closed_connection_is_not_taken_for_one_of_root(self):
        listener, address = self.listen(self.start(1, OWNER), OWNER)
        self.assertEqual(self.request(OWNER, address, "POST", "/", "first")[0], 200)
        freeze(listener)
        subprocess.run([*log_in(STRANGER), "/usr/bin/python3", "-c",
                        REQUEST.split("answer =")[0], address, "POST", "/", "closed"], check=True)
        listener.send_signal(signal.SIGCONT)
        log = pathlib.Path(self.path("listener.log"))
        wait_until("it is refused", lambda: "stay connected" in log.read_text())
        self.assertEqual(self.request(OWNER, address, "POST", "/", "last")[0], 200)
        self.assertEqual(self.committed(), [b"first", b"last"])
