"""Chromium without a window, for end-to-end tests: WebDriver, spoken with http.client."""

import base64
import contextlib
import http.client
import json
import subprocess

from support.cluster import LIMIT_S, wait_until


class Browser:
    def __init__(self, width=1600, height=1200, dark=False):
        self.start_driver()
        options = ["--headless=new", "--no-sandbox", "--disable-gpu", "--hide-scrollbars",
                   "--disable-dev-shm-usage"]  # containers have little of it
        if dark:
            options.append("--force-dark-mode")
        self.session = None
        self.session = self.call("POST", "/session", {"capabilities": {"alwaysMatch": {
            "goog:chromeOptions": {"args": options}}}})["sessionId"]
        # A window has at least 500 pixels.
        self.call("POST", "/goog/cdp/execute", {
            "cmd": "Emulation.setDeviceMetricsOverride",
            "params": {"width": width, "height": height, "deviceScaleFactor": 1,
                       "mobile": False}})

    def start_driver(self):
        """On a port that it chooses. Another process may take that port first."""
        for _ in range(3):
            self.driver = subprocess.Popen(
                ["chromedriver", "--port=0"], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL, text=True)
            for line in self.driver.stdout:
                if "successfully on port" in line:
                    self.port = int(line.rstrip(".\n").rsplit(" ", 1)[1])
                    return
            self.driver.wait(LIMIT_S)
        raise AssertionError("chromedriver does not start")

    def call(self, method, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        prefix = f"/session/{self.session}" if self.session else ""
        connection.request(method, prefix + path, json.dumps(body) if body is not None else None)
        with contextlib.closing(connection), connection.getresponse() as response:
            value = json.load(response)["value"]
        if isinstance(value, dict) and "error" in value:
            raise AssertionError(value["message"])
        return value

    def open(self, url):
        self.call("POST", "/url", {"url": url})

    def run(self, script):
        """What the JavaScript returns in the page."""
        return self.call("POST", "/execute/sync", {"script": script, "args": []})

    def text(self, selector="main"):
        """What a person reads there."""
        return self.run(f"return document.querySelector({json.dumps(selector)}).innerText")

    def wait_for(self, text, selector="main"):
        wait_until(f"the page says {text!r}", lambda: text in self.text(selector))

    def screenshot(self, path):
        with open(path, "wb") as f:
            f.write(base64.b64decode(self.call("GET", "/screenshot")))

    def close(self):
        if self.session:
            self.call("DELETE", "")
        self.driver.terminate()
        self.driver.wait(LIMIT_S)
        self.driver.stdout.close()
