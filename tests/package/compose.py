"""Runs the Compose examples through failures, and checks that their results are exact.

usage: compose.py all | smoke | CLASS[.TEST]...

tests/docker/faults starts this script, with the Compose command in $COMPOSE. Each test works in
its own copy of the source tree without docker/secret, as a user with a fresh clone would."""

import collections
import concurrent.futures
import hashlib
import http.client
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import types
import unittest
import urllib.error
import urllib.request
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "docs/examples/orders"))
# Only the containers have the library. This script needs just the producer's generator of orders.
sys.modules["weft"] = types.ModuleType("weft")

import producer

TIMEOUT = 120
PROJECTS_AT_ONCE = 3
NODES = ("a", "b", "c")
WORKERS = ("worker-a", "worker-b", "worker-c")
PRODUCERS = ("producer-a", "producer-b")
COMMITTED = """import weft
with weft.connect().source("orders", name="shop") as source:
    print(source.committed)"""

ORDINARY = """import os, tempfile
with tempfile.TemporaryFile():
    print(tempfile.gettempdir())
os._exit(0)  # This discards buffered output."""


class Failed(AssertionError):
    """A command has exited with an error."""


def run(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL,
                            timeout=600, check=False, **options)
    if result.returncode:
        raise Failed(f"{shlex.join(command)}:\n{result.stdout}{result.stderr}")
    return result.stdout


def wait_until(what, condition):
    """Tolerates failing commands, because a container may be restarting."""
    deadline, error = time.monotonic() + TIMEOUT, ""
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except Failed as failure:
            error = f"; the last error was {failure}"
        time.sleep(0.5)
    raise AssertionError(f"timed out waiting until {what}{error}")


class Project(unittest.TestCase):
    """A Compose project, which is removed after the test. Its images remain until
    tests/docker/faults exits, because the build of another project may be using their layers."""

    directory = "."
    runs_alone = False  # True if the test must be quick enough to act before its job ends.

    def setUp(self):
        self.variables = {"CONSOLE_PORT": ""}
        self.project = f"weft-faults-{os.urandom(4).hex()}"
        self.started = time.monotonic()
        self.tree = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.tree)
        for name in ("compose.yaml", ".dockerignore", "CMakeLists.txt", "VERSION"):
            shutil.copy(ROOT / name, self.tree)
        for name in ("docker", "docs/examples", "api", "base", "clients", "conf", "shuffle"):
            shutil.copytree(ROOT / name, self.tree / name, ignore=shutil.ignore_patterns("secret"))
        self.addCleanup(self.down, "--volumes", "--timeout", "0")

    def run(self, result=None):
        try:
            return super().run(result)
        finally:
            self.doCleanups()  # unittest skips them after Ctrl-C.

    def compose(self, *arguments):
        return run(*shlex.split(os.environ["COMPOSE"]), "--project-name", self.project, *arguments,
                   cwd=self.tree / self.directory, env={**os.environ, **self.variables})

    def down(self, *arguments):
        """Docker 20.10 sometimes refuses to remove an empty network until the engine restarts
        (https://github.com/moby/moby/issues/43286)."""
        try:
            self.compose("down", *arguments)
        except Failed as failure:
            remaining = run("docker", "ps", "--all", "--quiet",
                            "--filter", f"label=com.docker.compose.project={self.project}")
            if remaining or "has active endpoints" not in str(failure):
                raise
            print(f"Docker could not remove the empty network of {self.project}")

    def container(self, service):
        return run("docker", "ps", "--all", "--quiet",
                   "--filter", f"label=com.docker.compose.project={self.project}",
                   "--filter", f"label=com.docker.compose.service={service}").strip()

    def inspect(self, service, field):
        return run("docker", "inspect", "--format", "{{%s}}" % field,
                   self.container(service)).strip()

    def execute(self, service, *command):
        return run("docker", "exec", self.container(service), *command)


class Stack(Project):
    def setUp(self) -> None:
        super().setUp()
        self.variables["COMPOSE_PROFILES"] = "orders"

    def totals(self):
        rows = self.execute("postgres", "psql", "-AtU", "shop", "-c", "TABLE totals").split()
        return {name: (int(orders), int(cents))
                for name, orders, cents in (row.split("|") for row in rows)}

    def orders(self):
        return sum(orders for orders, _ in self.totals().values())

    def await_progress(self, event):
        """Waits until the totals have grown twice. The first orders may predate the event."""
        seen = set()
        wait_until(f"orders are stored after {event}",
                   lambda: seen.add(self.orders()) or len(seen) > 2)
        print(f"{time.monotonic() - self.started:5.0f} s  orders flow after {event}")

    def scale(self, count):
        self.compose("up", "--detach", *(f"--scale={worker}={count}" for worker in WORKERS))
        # Each worker has two connections.
        query = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'weft'"
        wait_until(f"each node has {count} workers", lambda: 2 * count * len(WORKERS) == int(
            self.execute("postgres", "psql", "-AtU", "shop", "-c", query)))
        self.await_progress(f"scaling to {count * len(WORKERS)} workers")

    def destroy(self, node):
        """Removes a node with its programs and volumes, and replaces it once orders flow again."""
        services = (node, f"worker-{node}", f"producer-{node}")
        run("docker", "rm", "--force", *" ".join(map(self.container, services)).split())
        run("docker", "volume", "rm", *(f"{self.project}_{node}-{v}" for v in ("data", "socket")))
        self.await_progress(f"the loss of {node} with its programs and volumes")
        self.compose("up", "--detach")
        self.await_voters()

    def await_voters(self):
        for node in NODES:
            wait_until(f"{node} knows three voters", lambda n=node: re.search(
                r"voters +1, 2, 3\n", self.execute(n, "weft", "info")))

    def add_fourth_node(self):
        """Adds the services and volumes that the manual lists."""
        page = (ROOT / "docs/sources-and-sinks/compose.md").read_text()
        services, volumes = re.findall(r"(?s)```yaml\n(.*?)```", page)
        stack, settings = self.tree / "compose.yaml", self.tree / "docker/weft.ini"
        stack.write_text(stack.read_text().replace("\nservices:\n", f"\nservices:\n{services}")
                         .replace("\nvolumes:\n", f"\nvolumes:\n{volumes}"))
        settings.write_text(settings.read_text().replace("expect = 3", "expect = 4"))
        self.compose("up", "--detach")
        self.execute("d", "weft", "members", "--wait", "4", "--timeout", "60s")
        self.assertIn("expect = 4\n", self.execute("d", "weft", "check-config", "--show"))
        wait_until("the worker on d receives orders", lambda: re.search(
            r'"records_out": *"?[1-9]', self.execute("d", "weft", "info", "-o", "json")))
        self.await_progress("adding a fourth node")

    def token(self, *flags):
        return self.compose(*flags, "run", "--rm", "-T", "secrets", "token").strip()

    def check_console(self, token):
        """Returns the fingerprint of the cluster key."""
        address = run("docker", "port", self.container("a"), "7743/tcp").strip()
        self.assertRegex(address, r"^127\.0\.0\.1:\d+$")
        fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open
        with fetch(f"http://{address}/", timeout=TIMEOUT) as page:
            self.assertEqual(page.headers.get_content_type(), "text/html")
        url = f"http://{address}/v1/info"
        with self.assertRaises(urllib.error.HTTPError) as refusal:
            fetch(url, timeout=TIMEOUT)
        self.assertEqual(refusal.exception.code, 401)
        request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"})
        with fetch(request, timeout=TIMEOUT) as answer:
            gossip = json.load(answer)["gossip"]
        self.assertEqual(gossip["dialect"], "encrypted")
        return gossip["encryption"]["key"]

    def check_totals(self):
        self.compose("stop", *PRODUCERS)
        for service in PRODUCERS:
            self.assertEqual(self.inspect(service, ".State.ExitCode"), "0")
        count = int(self.execute("worker-a", "python3", "-c", COMMITTED))
        expected = {}
        for order in map(json.loads, map(producer.order, range(count))):
            orders, cents = expected.get(order["customer"], (0, 0))
            expected[order["customer"]] = (orders + 1, cents + order["cents"])
        wait_until(f"the workers have stored {count} orders", lambda: self.orders() >= count)
        self.assertEqual(self.totals(), expected)
        print(f"each of {count} orders was counted once")

    def restart_nodes(self):
        """These are the manual's commands for changing a setting."""
        self.compose("run", "--rm", "--no-deps", "-T", "a", "check-config")
        self.compose("restart", "a", "b", "c")
        self.await_progress("restart of the nodes")
        self.assertNotIn("Traceback", self.compose("logs", "producer-a", "producer-b"))

    def survive_failures(self):
        self.compose("up", "--detach")
        self.await_progress("the first start")
        self.await_voters()
        token = self.token()
        key = self.check_console(token)

        self.compose("kill", "a", "worker-b", "postgres")
        self.compose("start", "a", "worker-b", "postgres")
        self.await_progress("kill")

        self.compose("pause", "c", "worker-a")
        try:
            wait_until("a finds c dead", lambda: json.loads(
                self.execute("a", "weft", "info", "-o", "json"))["gossip"]["dead"])
        finally:
            self.compose("unpause", "c", "worker-a")
        self.await_progress("pause")

        self.restart_nodes()
        self.compose("restart")
        self.await_progress("restart")
        self.assertEqual(self.execute("producer-a", "python3", "-c", ORDINARY), "/tmp\n")

        self.down()
        self.compose("up", "--detach")
        self.await_progress("down and up")
        self.assertEqual(self.check_console(token), key)

        self.await_voters()
        self.scale(3)
        self.scale(1)

        # One of these two nodes has the active producer, so a standby must take over.
        self.destroy("a")
        self.destroy("b")

        self.add_fourth_node()

        for node in NODES:
            wait_until(f"{node} is healthy",
                       lambda n=node: self.inspect(n, ".State.Health.Status") == "healthy")
        self.check_totals()

    def test_totals_are_exact_after_failures(self):
        self.compose("build", "producer-a", "postgres")
        try:
            self.survive_failures()
        except AssertionError:
            print(self.compose("logs", "--no-color", "--tail", "15"))
            raise

    def smoke_test_totals_are_exact(self):
        self.compose("build", "producer-a", "postgres")
        self.compose("up", "--detach")
        self.await_progress("the first start")
        self.await_voters()
        self.check_console(self.token())
        self.restart_nodes()
        self.check_totals()

    def test_only_the_nodes_start_without_a_profile(self) -> None:
        del self.variables["COMPOSE_PROFILES"]
        self.compose("up", "--detach")
        self.execute("a", "weft", "members", "--wait", "3", "--timeout", "60s")
        for service in ("postgres", *PRODUCERS, *WORKERS):
            self.assertEqual(self.container(service), "", service)

    def test_nodes_use_the_settings_file(self):
        settings = self.tree / "docker/weft.ini"
        settings.write_text(settings.read_text().replace("name = demo", "name = shop"))
        self.compose("--file", "docker/compose.yaml", "up", "--detach")
        self.execute("a", "weft", "members", "--wait", "3", "--timeout", "60s")
        log = self.compose("logs", "--no-color", *NODES)
        self.assertEqual(log.count(", cluster shop;"), len(NODES), log)
        self.assertNotIn("is overridden", log)

    def test_each_image_is_built_by_one_service(self):
        services = re.split(r"(?m)^  (?=\S)", self.compose("config"))
        built = [re.search(r"(?m)^    image: (.*)", service)[1]
                 for service in services if "\n    build:" in service]
        self.assertEqual(sorted(built), ["weft", "weft-orders", "weft-postgres"])

    def test_database_does_not_rely_on_the_default_directory_of_its_image(self):
        config = self.compose("config")
        (directory,) = re.findall(r"PGDATA: (.*)", config)
        self.assertRegex(config, rf"postgres-data(:|\s+target: ){directory}(:rw)?\n")

    def test_advice_for_printing_the_token_selects_the_same_file(self):
        """Without the file, the command would print the token of another project."""
        for flags in ((), ("-f", "docker/compose.yaml")):
            advice = shlex.join(["docker", "compose", *flags, "run", "--rm", "secrets", "token"])
            self.assertIn(f": {advice}\n", self.compose(*flags, "run", "--rm", "-T", "secrets"))

    def test_existing_key_and_token_are_used(self):
        flags = ("--file", "docker/compose.yaml")
        secret = self.tree / "docker/secret"
        secret.mkdir(mode=0o700)
        key, token = os.urandom(32).hex(), os.urandom(32).hex()
        (secret / "weft.key").write_text(key)
        (secret / "admin.token").write_text(token)
        self.compose(*flags, "run", "--rm", "-T", "secrets")
        self.assertEqual(self.token(*flags), token)
        self.assertEqual(self.compose(*flags, "run", "--rm", "-T", "--entrypoint", "cat", "secrets",
                                      "/run/secrets/weft.key").strip(), key)
        self.assertEqual(self.compose(*flags, "run", "--rm", "-T", "--entrypoint", "cat", "secrets",
                                      "/run/metrics/metrics.token").strip(),
                         hashlib.sha256(f"metrics:{token}".encode()).hexdigest())


class PageRank(Project):
    directory = "docker/pagerank"
    runs_alone = True

    def start(self, count):
        self.variables["MEMBERS"] = str(count)
        self.compose("up", "--detach", "--no-build")
        members = self.container("member").split()
        self.assertEqual(len(members), count)
        return members

    def await_scores(self, members):
        wait_until("all members have finished", lambda: "exited 0\n" * len(members) == run(
            "docker", "inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", *members))
        return sorted(line for each in members for line in run("docker", "logs", each).splitlines())

    def smoke_test_members_finish(self):
        self.assertEqual(len(self.await_scores(self.start(3))), 5000)

    def test_any_number_of_members_resumes_after_a_kill(self):
        expected = self.await_scores(self.start(1))
        self.assertEqual(len(expected), 5000)
        for count in (3, 12):
            members = self.start(count)
            run("docker", "run", "--rm", "--network", "none", "--volumes-from", members[0],
                "debian:bookworm-slim", "timeout", str(TIMEOUT), "bash", "-c",
                f"until compgen -G '/snapshots/*-of-{count}.??'; do sleep 0.05; done")
            run("docker", "kill", members[0])
            self.start(count)
            self.assertEqual(self.await_scores(members), expected)
            log = self.compose("logs", "--no-color", "member")
            resumed = set(re.findall(r"rank (\d+) starts after step [1-9]", log))
            self.assertEqual(len(resumed), count)
            self.assertNotIn("is overridden", log)
            print(f"{time.monotonic() - self.started:5.0f} s  {count} members have resumed")


class Peers(Project):
    directory = "docs/examples/peers"
    # A peer can leave between a sender's list and its send, which is then refused.
    refusal = r"nothing was sent to node \d+: that peer has left or was lost"
    # These are arguments of `edit`. The programs that hang also ignore SIGTERM.
    hang = ("count.c", "counter.peers = ",
            "for (;;) nanosleep(&(struct timespec){1, 0}, NULL); counter.peers = ")
    hang_after_opening = ("count.c", "wait_for_peers(&counter, wanted);",
                          "wait_for_peers(&counter, wanted); "
                          "for (;;) nanosleep(&(struct timespec){1, 0}, NULL);")
    crash = ("count.c", "send_round(&counter);",
             "send_round(&counter); static int rounds; if (++rounds == 4) abort();")
    wrong_seed = ("config/weft.ini", "peer:7741", "peer:7714")

    def exact_rounds(self, containers: list[str]) -> set[str]:
        """Returns the barriers at which these peers have counted all words of each other."""
        rounds: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
        for container in containers:
            log = run("docker", "logs", container)
            for barrier, shares in re.findall(r"barrier (\d+):(.*) complete", log):
                for words, sender in re.findall(r"(\d+) from node (\d+)", shares):
                    rounds[barrier][sender] += int(words)
        return {barrier for barrier, words in rounds.items()
                if list(words.values()) == [1000] * len(containers)}

    def await_rounds(self, containers: list[str]) -> None:
        earlier = self.exact_rounds(containers)
        wait_until(f"the counts of {len(containers)} peers add up",
                   lambda: len(self.exact_rounds(containers) - earlier) >= 3)
        print(f"{time.monotonic() - self.started:5.0f} s  {len(containers)} peers count all words")

    def update(self) -> None:
        run(str(self.tree / self.directory / "update"),
            env={**os.environ, **self.variables, "COMPOSE_PROJECT_NAME": self.project,
                 "COMPOSE": " ".join(shlex.split(os.environ["COMPOSE"]))})

    def edit(self, name: str, old: str = "", new: str = "") -> None:
        """Replaces a text in the shipped version of a file. Without texts, restores the file."""
        text = (ROOT / self.directory / name).read_text()
        self.assertIn(old, text)
        (self.tree / self.directory / name).write_text(text.replace(old, new))

    def test_update_stops_at_a_broken_container(self) -> None:
        self.compose("up", "--build", "--detach")
        working = self.container("peer").split()
        self.edit("update", "start_seconds=60", "start_seconds=35")
        for change, message in ((self.hang, "no program on this node has the stage open"),
                                (self.hang_after_opening, "has unread messages"),
                                (self.crash, "the new container has exited"),
                                (self.wrong_seed, "seed")):
            self.edit(*change)
            with self.assertRaisesRegex(Failed, f"update: .*{message}"):
                self.update()
            self.edit(change[0])
            self.assertEqual(self.container("peer").split(), working)
            self.await_rounds(working)
        self.assertNotIn("dead", self.execute("console", "weft", "members"))

    def test_update_repairs_broken_containers_and_replaces_the_console(self) -> None:
        self.edit(*self.crash)
        self.compose("up", "--build", "--detach")
        broken, console = self.container("peer").split(), self.container("console")
        wait_until("a program has crashed", lambda: int(
            run("docker", "inspect", "--format", "{{.RestartCount}}", broken[0])))
        run("docker", "stop", broken[0])
        self.edit("count.c")
        self.update()
        repaired = self.container("peer").split()
        self.assertEqual([each in broken for each in repaired], [False] * 3)
        self.await_rounds(repaired)
        self.assertNotEqual(self.container("console"), console)
        for each in repaired:
            self.assertNotIn("dead", run("docker", "exec", each, "weft", "members"))

    def test_update_replaces_programs_that_hang(self) -> None:
        self.edit(*self.hang_after_opening)
        self.compose("up", "--build", "--detach", "--scale", "peer=2")
        broken = self.container("peer").split()
        self.edit("count.c")
        self.update()
        repaired = self.container("peer").split()
        self.assertEqual([each in broken for each in repaired], [False] * 2)
        self.await_rounds(repaired)

    def test_peers_keep_counting_while_others_join_and_restart(self) -> None:
        self.compose("up", "--build", "--detach")
        first = self.container("peer").split()
        self.assertEqual(len(first), 3)
        self.await_rounds(first)

        self.compose("up", "--detach", "--scale", "peer=6")
        added = [each for each in self.container("peer").split() if each not in first]
        self.assertEqual(len(added), 3)
        self.await_rounds(first + added)

        run("docker", "kill", added[0])
        self.await_rounds(first + added[1:])
        run("docker", "start", added[0])
        self.await_rounds(first + added)

        self.compose("stop")
        self.assertEqual(run("docker", "inspect", "--format",
                             "{{.RestartCount}} {{.State.ExitCode}}", *first, *added), "0 0\n" * 6)

    def test_updates_lose_no_message_and_the_console_shows_the_peers(self) -> None:
        self.compose("up", "--build", "--detach")
        for _ in range(int(os.environ.get("UPDATES", "2"))):
            old = self.container("peer").split()
            self.await_rounds(old)
            logs = [subprocess.Popen(["docker", "logs", "--follow", each], text=True,
                                     stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
                    for each in old]
            self.update()
            self.assertEqual(len(set(self.container("peer").split()) - set(old)), 3)
            for text in [log.communicate(timeout=TIMEOUT)[1] for log in logs]:
                self.assertIn("has left", text)
                self.assertNotRegex(re.sub(self.refusal, "", text),
                                    "may be missing|has broken|lost|gap")

        token = self.compose("run", "--rm", "-T", "key", "cat", "admin.token").strip()
        address = self.compose("port", "console", "7743").strip()
        request = urllib.request.Request(f"http://{address}/v1/pipeline",
                                         headers={"Authorization": f"Bearer {token}"})
        self.await_rounds(self.container("peer").split())
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
            rows = json.load(answer)["stages"][0]["peer_rows"]
        self.assertEqual([(row["state"], row["lost_messages"]) for row in rows],
                         [("running", 0)] * 3)


class Auctions(Project):
    directory = "docs/examples/auctions"
    runs_alone = True

    def read(self, folder: str) -> list[str]:
        return run("docker", "run", "--rm", "--network", "none", "--volume",
                   f"{self.project}_data:/data:ro", "weft-sdk",
                   "sh", "-c", f"cat /data/{folder}/*.csv").splitlines()

    def expected(self) -> list[str]:
        rows = [line.split(",") for line in self.read("input")]
        auctions, prices = collections.defaultdict(list), collections.defaultdict(list)
        for began, kind, key, seller in rows:
            if kind == "auction":
                auctions[key].append((int(began), seller))
        for at, kind, key, price in rows:
            for began, seller in auctions[key]:
                if kind == "bid" and 0 <= int(at) - began < 60000:
                    prices[int(at) // 10000 * 10000, seller].append(int(price))
        return [f"{window},{seller},{len(bids)},{sum(bids)}"
                for (window, seller), bids in prices.items()]

    def attempt(self, container: str) -> tuple[int, ...]:
        """Returns the snapshot and the number of copies with which a copy has last continued."""
        log = run("sh", "-c", f"docker logs {container} 2>&1")
        attempts = re.findall(r"continuing from snapshot (\d+) as copy \d+ of (\d+)", log)
        return tuple(map(int, attempts[-1])) if attempts else (0, 0)

    def await_results(self, count: int) -> set[str]:
        """Returns the containers, once they have formed one job that has published results."""
        peers = self.container("peer").split()
        wait_until(f"{count} copies work together",
                   lambda: [self.attempt(each)[1] for each in peers] == [count] * count)
        seen = set()
        wait_until(f"{count} copies publish results",
                   lambda: seen.add(len(self.read("store/output"))) or len(seen) > 1)
        print(f"{time.monotonic() - self.started:5.0f} s  {count} copies publish results")
        return set(peers)

    def smoke_test_copies_publish_results(self) -> None:
        self.variables.update(ROWS="400000", RATE="2000")
        self.compose("up", "--build", "--detach")
        self.await_results(2)

    def test_results_are_exact_from_2_to_6_to_3_containers(self) -> None:
        self.variables.update(ROWS="400000", RATE="2000")
        self.compose("up", "--build", "--detach")
        two = self.await_results(2)
        self.compose("up", "--detach", "--scale", "peer=6")
        six = self.await_results(6)
        self.assertNotIn(0, [self.attempt(each)[0] for each in six])
        self.compose("up", "--detach", "--scale", "peer=3")
        three = self.await_results(3)
        self.assertLessEqual(two | three, six, "Compose has replaced running containers")

        wait_until("all copies have finished without a restart", lambda: "exited 0 0\n" * 3 == run(
            "docker", "inspect", "--format",
            "{{.State.Status}} {{.State.ExitCode}} {{.RestartCount}}", *three))
        results = self.read("store/output")
        self.assertCountEqual(results, self.expected())
        print(f"each of {len(results)} results was published once")


class Counters(Project):
    directory = "docs/examples/counters"

    def call(self, address: str, method: str, key: str, number: int = 0) -> dict:
        """Repeats a request until it succeeds, and returns the answer."""
        request = urllib.request.Request(f"http://{address}/counters/{key}", method=method,
                                         headers={"Idempotency-Key": str(number)})
        answer = {}

        def succeeds() -> bool:
            try:
                with urllib.request.urlopen(request, timeout=TIMEOUT) as response:
                    answer.update(json.load(response))
            except urllib.error.HTTPError as error:
                self.assertEqual(error.code, 503)
            except (OSError, http.client.HTTPException) as error:
                raise Failed(error) from None
            return bool(answer)

        wait_until(f"{address} answers for {key}", succeeds)
        return answer

    def address(self, service: str) -> str:
        return run("docker", "port", self.container(service), "8000").strip()

    def log(self, service: str) -> str:
        return run("sh", "-c", f"docker logs {self.container(service)} 2>&1")

    def add_until(self, stopping: threading.Event, address: str, key: str) -> tuple[int, int]:
        """Returns the key's total and its owner."""
        total = 0
        while True:
            total += 1
            answer = self.call(address, "POST", key, total)
            self.assertEqual(answer["total"], total)
            if stopping.wait(0.02):
                return total, answer["owner"]

    def await_health(self) -> None:
        wait_until("all copies are healthy", lambda: all(
            self.inspect(service, ".State.Health.Status") == "healthy" for service in NODES))

    def test_totals_are_exact_through_restarts(self) -> None:
        self.variables.update(PORT_A="", PORT_B="", PORT_C="")
        self.compose("up", "--build", "--detach")
        self.await_health()
        keys, stopping = [f"key-{number}" for number in range(8)], threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(keys)) as pool:
            clients = [pool.submit(self.add_until, stopping, self.address("a"), key)
                       for key in keys]
            try:
                wait_until("the clients are adding", lambda: all(
                    self.call(self.address("a"), "GET", key)["total"] for key in keys))
                self.compose("restart", "b")
                self.assertIn("node 2 has stopped cleanly", self.log("b"))
                run("docker", "rm", "--force", self.container("c"))
                self.compose("up", "--detach", "--no-deps", "c")
                self.await_health()
            finally:
                stopping.set()
        totals, owners = zip(*(client.result() for client in clients), strict=True)
        self.assertEqual(set(owners), {1, 2, 3})
        self.assertRegex(self.log("a"), "node 3: (lost|reset)")
        self.assertNotRegex(self.log("a"), "node 2: (lost|reset)")

        for service in NODES:
            address = self.address(service)
            self.assertEqual(tuple(self.call(address, "GET", key)["total"] for key in keys), totals)
            self.assertIn("runs on the extension engine", self.log(service))
            info = json.loads(self.execute(service, "weft", "info", "-o", "json"))
            ciphers = {peer["cipher"] for peer in info["shuffle"]["peers"]}
            self.assertIn(ciphers, ({"aegis128l"}, {"chacha20poly1305"}))
        self.compose("stop")
        self.assertEqual([self.inspect(service, ".State.ExitCode") for service in NODES], ["0"] * 3)
        print(f"each of {sum(totals)} additions was counted once, with the cipher {ciphers.pop()}")


# These tests start each Compose file, run the script `update`, and check what depends on how
# Compose reads the files. How nodes and programs react to failures does not depend on Compose.
SMOKE_TESTS = [
    "Stack.smoke_test_totals_are_exact",
    "Peers.test_update_replaces_programs_that_hang",
    "Auctions.smoke_test_copies_publish_results",
    "Counters.test_totals_are_exact_through_restarts",
    "Stack.test_only_the_nodes_start_without_a_profile",
    "Stack.test_nodes_use_the_settings_file",
    "Stack.test_existing_key_and_token_are_used",
    "Stack.test_each_image_is_built_by_one_service",
    "Stack.test_database_does_not_rely_on_the_default_directory_of_its_image",
    "PageRank.smoke_test_members_finish",
]


def all_tests(runs_alone: bool) -> list[str]:
    return [f"{project.__name__}.{name}" for project in Project.__subclasses__()
            for name in vars(project)
            if name.startswith("test_") and project.runs_alone == runs_alone]


def passes(name: str) -> bool:
    """Runs a test in a process of its own, and prints its output in one piece."""
    result = subprocess.run([sys.executable, "-B", "-u", __file__, name], text=True, check=False,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    print(f"--- {name}\n{result.stdout}", end="", flush=True)
    return result.returncode == 0


def run_side_by_side(names: list[str], at_once: int) -> list[str]:
    """Returns the names of the tests that have failed."""
    with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
        return [name for name, has_passed in zip(names, pool.map(passes, names), strict=True)
                if not has_passed]


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if sys.argv[1:] == ["all"]:
        failed = run_side_by_side(all_tests(runs_alone=False), PROJECTS_AT_ONCE)
        failed += run_side_by_side(all_tests(runs_alone=True), 1)
    elif sys.argv[1:] == ["smoke"]:
        failed = run_side_by_side(SMOKE_TESTS, PROJECTS_AT_ONCE)
    else:
        unittest.main()
        return
    if failed:
        sys.exit(f"compose.py: these tests have failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
