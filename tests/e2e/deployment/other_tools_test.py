"""The scripts work with the tools of other systems, for which small scripts stand in."""

import os
import pathlib
import shutil
import subprocess

from support import ROOT
from support.cluster import LIMIT_S, ClusterTest


class OtherTools(ClusterTest):
    def run_with(self, tools, *command):
        for name, script in tools.items():
            self.path(name, f"#!/bin/sh\n{script}\n", 0o700)
        env = {**os.environ, "PATH": f"{self.cluster.dir}:{os.environ['PATH']}"}
        return subprocess.run(command, env=env, capture_output=True, text=True, check=False,
                              timeout=LIMIT_S)

    def build_with(self, cmake_version, ninja_help=""):
        tools = {"cmake": f'[ "$1" = --version ] && echo version {cmake_version} || echo "$@"',
                 "ninja": f"echo {ninja_help} >&2; exit 1",
                 "dpkg-query": "echo ' installed'",
                 "sort": f'[ "$1" = -u ] && exec {shutil.which("sort")} -u'}
        return self.run_with(tools, f"{ROOT}/dev", "build")

    def test_cmake_version_is_checked_without_gnu_sort(self):
        for version, code in ("3.25.0", 0), ("3.100.1", 0), ("4.0.0-rc1", 0), ("3.9.6", 1):
            result = self.build_with(version)
            self.assertEqual(result.returncode, code, result.stderr)

    def test_ninja_gets_the_option_quiet_only_if_it_has_it(self):
        self.assertRegex(self.build_with("3.25.1").stdout, "--build .* manual$")
        self.assertIn("--quiet", self.build_with("3.25.1", ninja_help="--quiet").stdout)

    def test_update_finds_compose_without_the_plugin(self):
        result = self.run_with({"docker": "exit 1", "docker-compose": "exit 0"},
                               pathlib.Path(ROOT, "docs/examples/peers/update"))
        self.assertIn("start them with: docker-compose up", result.stderr)
