"""The program as shared libraries, of which one is made anew for each mutant.

No test is linked twice. The tests of a build with WEFT_SHARED find each
folder as a library of its own; a mutant's object is compiled and its folder's
library linked into a directory that only this mutant's tests look into first.
So several mutants are judged side by side in one build, which stays as it is.
"""

import json
import math
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import threading

CMAKE = ["-G", "Ninja", "-DCMAKE_BUILD_TYPE=Debug", "-DWEFT_SHARED=ON",
         "-DCMAKE_LINK_DEPENDS_NO_SHARED=ON",
         # LD_LIBRARY_PATH comes before a RUNPATH, but behind an RPATH.
         "-DCMAKE_SHARED_LINKER_FLAGS=-Wl,--enable-new-dtags",
         "-DCMAKE_EXE_LINKER_FLAGS=-Wl,--enable-new-dtags"]
# Enough optimization that most changes that are none give the same object.
FLAGS = "-O1 -w"
MEMORY_MIB = 4096  # a loop that does not end may also eat memory
PATIENCE = 10  # times the seconds that it takes unchanged, and a test hangs
KINDS = {"unit": "*_test.c", "sim": "*_test.c", "fuzz": "*_fuzz.c"}


def copy_tree(root, to):
    """The files of the tree as they are now, so that it may change meanwhile."""
    listed = subprocess.run(["git", "ls-files", "-co", "--exclude-standard"], cwd=root,
                            check=True, capture_output=True, text=True).stdout
    names = {name for name in listed.split("\n") if (root / name).is_file()}
    for old in [p for p in to.rglob("*") if p.is_file()]:
        if str(old.relative_to(to)) not in names:
            old.unlink()
    for name in names:
        new, old = to / name, root / name
        if not new.exists() or new.read_bytes() != old.read_bytes():
            new.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(old, new)
            shutil.copymode(old, new)


def must(command):
    done = subprocess.run([str(part) for part in command], capture_output=True, text=True,
                          check=False)
    if done.returncode != 0:
        sys.exit(f"mutate.py: this failed: {' '.join(map(str, command))}\n"
                 f"{done.stdout[-3000:]}{done.stderr[-3000:]}")
    return done.stdout


class Test:
    """A program of the build that says by its exit code whether all is well."""

    def __init__(self, name, kind, command):
        self.name, self.kind, self.command = name, kind, command
        self.seconds = None  # The processor time of its unchanged run, which may have been cut off.
        self.lock = threading.Lock()


class Build:
    def __init__(self, src, build, sanitize):
        self.src, self.build = src, build
        self.environment = {"ASAN_OPTIONS": f"hard_rss_limit_mb={MEMORY_MIB}"}
        self.limits = ["--core=0"]
        if not sanitize:
            self.limits.append(f"--as={MEMORY_MIB << 20}")  # asan's shadow is larger
        must(["cmake", "-S", src, "-B", build, *CMAKE, f"-DCMAKE_C_FLAGS_DEBUG={FLAGS}",
              f"-DWEFT_SANITIZE={'ON' if sanitize else 'OFF'}"])
        kinds = {"_".join(p.relative_to(src / "tests" / kind).with_suffix("").parts): kind
                 for kind, names in KINDS.items()
                 for p in (src / "tests" / kind).rglob(names)}
        programs = [f"{folder.name}_tests" for folder in (src / "tests/unit").iterdir()
                    if folder.is_dir()]
        must(["ninja", "-C", build, *programs, "sim_tests", "slow_sim_tests", "fuzz"])
        listed = json.loads(
            must(["ctest", "--test-dir", build, "-C", "full", "--show-only=json-v1"]))
        self.tests = {t["name"]: Test(t["name"], kinds[t["name"]], t["command"])
                      for t in listed["tests"] if t["name"] in kinds}
        compiled = json.loads((build / "compile_commands.json").read_text())
        self.commands = {str(pathlib.Path(c["file"]).relative_to(src)): shlex.split(c["command"])
                         for c in compiled}
        self.links = {}
        self.originals = {}

    # --- a library with one object changed ---

    def compile(self, path, text, where):
        """The object that the text gives in place of the file, or None."""
        (where / path).parent.mkdir(parents=True, exist_ok=True)
        (where / path).write_text(text)
        command = self.commands[path].copy()
        command[command.index("-c") + 1] = path
        command[command.index("-o") + 1] = "mutant.o"
        done = subprocess.run(command, cwd=where, capture_output=True, check=False)
        return (where / "mutant.o").read_bytes() if done.returncode == 0 else None

    def original(self, path, where):
        """What the file gives unchanged, compiled just like a mutant of it."""
        if path not in self.originals:
            self.originals[path] = self.compile(path, (self.src / path).read_text(), where)
        return self.originals[path]

    def link(self, path, where):
        """Links the library of the file's folder with what was compiled last."""
        name = re.match("clients/c(?=/)|[a-z]+", path)[0]
        library = f"libweft_{name.replace('/', '_')}.so"
        if library not in self.links:
            listed = must(["ninja", "-C", self.build, "-t", "commands", library])
            self.links[library] = shlex.split(listed.strip().split("\n")[-1])
        output = self.commands[path][self.commands[path].index("-o") + 1]
        command = [str(where / "mutant.o") if part == output else part
                   for part in self.links[library]]
        command = command[command.index("&&") + 1:]
        command = command[:command.index("&&")]
        command[command.index("-o") + 1] = str(where / library)
        return subprocess.run(command, cwd=self.build, capture_output=True,
                              check=False).returncode == 0

    # --- tests ---

    def is_quick(self, test, limit):
        """Returns True if the unchanged test takes at most `limit` seconds. A slower test is not
        run to its end, so all calls must use the same limit. A test that fails unchanged ends the
        whole run."""
        with test.lock:
            if test.seconds is None:
                has_passed, seconds = self.run(test, None, limit + 1, 3000)
                if not has_passed and seconds <= limit:
                    print(f"mutate.py: {test.name} fails without any change", flush=True)
                    os._exit(2)
                test.seconds = seconds
        return test.seconds <= limit

    def passes(self, test, where):
        """Runs a quick test with the library that was linked last into that place."""
        seconds = 1 + PATIENCE * test.seconds
        return self.run(test, where, seconds, 30 + 10 * seconds)[0]

    def run(self, test, where, seconds, patience):
        """Whether it passed within these seconds, and how many it took. The limit is on
        processor time, so that it holds on a busy machine; elapsed time only ends a
        test that waits for ever."""
        child = subprocess.Popen(
            ["prlimit", f"--cpu={math.ceil(seconds)}", *self.limits, "--", *test.command],
            cwd=self.src, env={**os.environ, **self.environment,
                               **({"LD_LIBRARY_PATH": str(where)} if where else {})},
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        alarm = threading.Timer(patience, child.kill)
        alarm.start()
        _, status, used = os.wait4(child.pid, 0)
        alarm.cancel()
        child.returncode = os.waitstatus_to_exitcode(status)
        return status == 0, used.ru_utime + used.ru_stime
