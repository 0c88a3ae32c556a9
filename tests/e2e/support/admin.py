"""Requests to a node's admin HTTP server."""

import contextlib
import gzip
import hashlib
import http.client
import json
import os
import re

TOKEN = "0123456789abcdef"
METRICS_TOKEN = hashlib.sha256(f"metrics:{TOKEN}".encode()).hexdigest()
STREAMS, CONNECTIONS = 16, 48  # node/http/http_uv.h
READ_SECONDS = 10


def port_of(node):
    """The port that the node has logged at its latest start."""
    return int(re.findall(r"admin HTTP at http://\S+:(\d+)", node.log())[-1])


class Answer:
    def __init__(self, response):
        self.status = response.status
        self.headers = response.headers
        self.body = response.read()
        self.is_packed = self.headers["Content-Encoding"] == "gzip"
        self.text = (gzip.decompress(self.body) if self.is_packed else self.body).decode()

    def json(self):
        return json.loads(self.text)


def ask(node, *request, **how):
    """The answer of a node to one request."""
    return ask_at(port_of(node), *request, **how)


def ask_at(port, method, path, body=None, token=TOKEN, timeout=30, **headers):
    if token is not None:
        headers["Authorization"] = f"Bearer {token}"
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    with contextlib.closing(connection):
        connection.request(method, path, body, headers)
        return Answer(connection.getresponse())


def token_file(directory, text=TOKEN + "\n", mode=0o600, encoding="utf-8"):
    path = os.path.join(directory, "token")
    with open(path, "w", encoding=encoding, newline="") as f:
        f.write(text)
    os.chmod(path, mode)
    return path


def served(cluster, **settings):
    """Settings of a node with a server on a port of its own."""
    return {"admin.bind": "127.0.0.1:0", "admin.token_file": token_file(cluster.dir), **settings}
