#!/usr/bin/env python3
"""Runs the systemd units that the installed manual tells its readers to write.

tests/package/boot starts this as root in a new Debian with systemd, after tests/package/life. The
cluster has one node, and PostgreSQL runs beside it."""

import glob
import pathlib
import re
import subprocess
import textwrap
import time
import unittest

MANUAL = pathlib.Path("/usr/share/doc/weft/docs")
UNITS = pathlib.Path("/etc/systemd/system")
DATABASE_URL = "postgresql://shop:secret@localhost/shop"
WAIT_S = 90


def run(*command, text=None):
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True,
                          timeout=300, cwd="/").stdout


def write(path, text, mode=0o644):
    path = pathlib.Path(path)
    path.write_text(text, encoding="utf-8")
    path.chmod(mode)


def query(statement):
    return run("psql", "-qAt", DATABASE_URL, "-c", statement).splitlines()


def block(page, needle):
    """Returns the only fenced or indented code block of the page that contains the needle."""
    text = (MANUAL / page).read_text(encoding="utf-8")
    blocks = re.findall(r"^```\w*\n(?s:(.*?))^```|((?:^ {4}.*\n\n?)+)", text, re.MULTILINE)
    (found,) = (fenced or textwrap.dedent(indented) for fenced, indented in blocks
                if needle in fenced + indented)
    return found


def setUpModule():
    run("apt-get", "-qq", "install", "--yes", "--no-install-recommends", "/weft/new.deb",
        "postgresql", "python3-venv")
    run("systemctl", "start", "weft", "postgresql")
    run("runuser", "-u", "postgres", "--", "psql", "-q", "-v", "ON_ERROR_STOP=1",
        text="CREATE USER shop PASSWORD 'secret'; CREATE DATABASE shop OWNER shop;")


class Services(unittest.TestCase):
    def start(self, name, unit):
        write(UNITS / name, unit)
        run("systemd-analyze", "verify", "--man=no", name)
        run("systemctl", "enable", "--now", "--quiet", name)
        self.addCleanup(run, "systemctl", "disable", "--now", "--quiet", name)

    def start_like_clicks(self, name, lines):
        """Starts the unit of "Run your programs as services" with another ExecStart."""
        unit = block("operate/running.md", "Description=Worker")
        self.start(name, re.sub("ExecStart=.*", lambda _: lines, unit))

    def install_worker(self, directory, name, code, settings):
        run("python3", "-m", "venv", directory)
        run(f"{directory}/bin/pip", "install", "--quiet", "--no-index",
            *glob.glob("/weft/*.whl"), *glob.glob("/weft/driver/*.whl"))
        write(f"{directory}/{name}", code)
        write(settings, f"DATABASE_URL={DATABASE_URL}\n", 0o600)

    def expect(self, read, expected):
        deadline = time.monotonic() + WAIT_S
        while sorted(read()) != expected and time.monotonic() < deadline:
            time.sleep(0.2)
        self.assertEqual(sorted(read()), expected,
                         run("journalctl", "--no-pager", "--lines", "20"))

    def test_live_log_survives_a_stopped_and_a_killed_node(self):
        page, log = "sources-and-sinks/live-log.md", pathlib.Path("/var/log/app.log")
        query("CREATE TABLE log_lines (service text, level text, message text)")
        self.install_worker("/opt/logs", "store_logs.py", block(page, "def store_lines"),
                            "/etc/clicks.env")
        self.start_like_clicks("store-logs.service",
                               "ExecStart=/opt/logs/bin/python /opt/logs/store_logs.py")
        self.start_like_clicks("follow-log.service", block(page, "ExecStart=weft send"))
        rows = []
        for number, fault in enumerate((["start"], ["restart"], ["kill", "--signal=KILL"])):
            run("systemctl", *fault, "weft")
            if log.exists():
                log.rename(f"{log}-2026030{number}")
            run("install", "-g", "adm", "-m", "640", "/dev/null", log)
            log.write_text(f"web INFO line {number}\n", encoding="utf-8")
            rows.append(f"web|INFO|line {number}")
            self.expect(lambda: query("SELECT * FROM log_lines"), rows)

    def test_postgres_service_stores_a_click(self):
        query("CREATE TABLE sessions (name text, started bigint, ended bigint, clicks int)")
        self.install_worker("/opt/clicks", "sessions.py",
                            block("sources-and-sinks/postgres-service.md", "def add_clicks"),
                            "/etc/clicks.env")
        self.start("clicks.service", block("operate/running.md", "Description=Worker"))
        run("weft", "send", "clicks", "--json", "user", text='{"user": "ada", "time": 7}\n')
        self.expect(lambda: query("SELECT * FROM sessions"), ["ada|7|7|1"])

    def test_sink_and_pipe_use_their_state_directories(self):
        write("/usr/local/bin/my-filter", "#!/bin/sh\nexec tr a-z A-Z\n", 0o755)
        page = "sources-and-sinks/production.md"
        sink = block(page, "StateDirectory=orders")
        self.start_like_clicks("large.service", block(page, "StateDirectory=large"))
        self.start_like_clicks("orders.service", sink.replace("recv orders", "recv large"))
        run("weft", "send", "orders", text="loom\n")
        self.expect(lambda: [path.read_text(encoding="utf-8") for path in
                             pathlib.Path("/var/lib/orders").glob("large-*")], ["LOOM\n"])

    def test_nightly_job_is_scheduled_and_commits_its_file(self):
        page, export = "sources-and-sinks/shell-job.md", "day,customer,cents\n2026-03-01,ada,1200\n"
        sink = block(page, "ExecStart=weft").replace("0/3", "0/1")
        self.start_like_clicks("billing.service", "StateDirectory=billing\n" + sink)
        run("install", "-d", "-o", "weft", "/srv/billing", "/srv/billing/exports")
        write("/srv/billing/nightly.sh", block(page, "flock"))
        write("/srv/billing/exports/2026-03-01.csv", export)
        write(UNITS / "billing-job.service", block(page, "Type=oneshot"))
        self.start("billing-job.timer", block(page, "[Timer]"))
        self.assertIn("02:30:00", run("systemctl", "list-timers", "billing-job.timer"))
        run("systemctl", "start", "billing-job")
        self.assertEqual(glob.glob("/srv/billing/*/*"), ["/srv/billing/sent/2026-03-01.csv"])
        self.expect(lambda: [path.read_text(encoding="utf-8") for path in
                             pathlib.Path("/var/lib/billing").glob("*.csv")], [export])


if __name__ == "__main__":
    unittest.main(verbosity=2)
