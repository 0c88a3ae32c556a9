"""nginx for end-to-end tests: Debian's program with its default settings."""

import os
import subprocess

from support.cluster import LIMIT_S, wait_until
from support.machine import program
from support.ports import free_port

CONFIG = """\
daemon off;
master_process off; # root's workers would have another user
pid nginx.pid;
events {{}}
http {{
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
{settings}}}
"""
PROXY = """\
    gzip on;
    access_log off;
    server {{
        listen 127.0.0.1:{port};
        location /weft/ {{
            proxy_pass http://127.0.0.1:{target}/;
            {lines}
        }}
    }}
"""


def nginx_command(directory: str, settings: str) -> list[str]:
    """Writes a configuration with these settings of the block `http`, and returns the command that
    runs it. nginx then keeps all of its files in the directory."""
    with open(os.path.join(directory, "nginx.conf"), "w", encoding="utf-8") as f:
        f.write(CONFIG.format(settings=settings))
    return [program("nginx"), "-p", directory, "-e", "stderr", "-c", "nginx.conf"]


class Nginx:
    """Serves a node below /weft/. `lines` are more settings of that location."""

    def __init__(self, directory, target, lines=""):
        self.port = free_port()
        command = nginx_command(directory, PROXY.format(port=self.port, target=target, lines=lines))
        self.log_path = os.path.join(directory, "nginx.log")
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until("nginx runs", self.is_running)

    def is_running(self):
        if self.process.poll() is not None:
            with open(self.log_path, encoding="utf-8") as log:
                raise AssertionError(log.read())
        with open("/proc/net/tcp", encoding="ascii") as table:
            return f"0100007F:{self.port:04X} 00000000:0000 0A" in table.read()

    def close(self):
        self.process.terminate()
        self.process.wait(LIMIT_S)
