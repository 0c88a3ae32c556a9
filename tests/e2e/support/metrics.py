"""Prometheus for end-to-end tests: its own programs, from Debian's package."""

import json
import os
import subprocess
import urllib.error
import urllib.parse
import urllib.request

from support import ROOT
from support.admin import METRICS_TOKEN
from support.machine import program
from support.ports import free_port
from support.process import Process


def promtool(*args, text=None):
    result = subprocess.run([program("promtool"), *args], input=text, encoding="utf-8",
                            capture_output=True, check=False, timeout=60)
    if result.returncode != 0 or result.stderr:
        raise AssertionError(f"promtool {args}:\n{result.stdout}{result.stderr}")
    return result.stdout


class Prometheus:
    """A server that scrapes nodes each second and evaluates the alerts of conf/."""

    def __init__(self, directory, targets):
        config = os.path.join(directory, "prometheus.json")
        with open(config, "w", encoding="utf-8") as f:
            json.dump({
                "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
                "rule_files": [os.path.join(ROOT, "conf", "alerts.yml")],
                "scrape_configs": [{
                    "job_name": "weft",
                    "authorization": {"credentials": METRICS_TOKEN},
                    "static_configs": [{"targets": targets}],
                }]}, f)
        self.port = free_port()
        with open(os.path.join(directory, "prometheus.log"), "wb") as log:
            self.process = Process(
                [program("prometheus"), f"--config.file={config}",
                 f"--storage.tsdb.path={directory}/prometheus",
                 f"--web.listen-address=127.0.0.1:{self.port}"],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def get(self, path, **arguments):
        """The data of an API call, or None while the server starts."""
        query = urllib.parse.urlencode(arguments)
        try:
            with urllib.request.urlopen(
                    f"http://127.0.0.1:{self.port}/api/v1/{path}?{query}", timeout=30) as answer:
                return json.load(answer)["data"]
        except urllib.error.HTTPError as error:
            if error.code == 503:
                return None
            raise AssertionError(f"{arguments}: {error.read().decode()}") from None
        except urllib.error.URLError:
            return None

    def query(self, expression):
        data = self.get("query", query=expression)
        return None if data is None else data["result"]

    def close(self):
        self.process.end()
