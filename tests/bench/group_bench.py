#!/usr/bin/env python3
"""The rounds and collective calls of a group of three, compared with Open MPI over TCP.

    tests/bench/group_bench.py --weft build/release/weft [--rounds 9] [--json]

Both run group_rounds.c and group_arrays.c on loopback, in turns and without encryption. MPI yields
the processor while it waits, because there may be fewer cores than processes. In the rows
"embedded", each member has its node inside. The libraries must be beside the program.
"""

import os
import pathlib
import subprocess

import rows

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parent.parent
SIZE = 3
SETTINGS = {"gossip.interval": "500ms"}
# The records that each member sends in a round, and the rounds of one run.
LOADS = {"no records": (0, 2000), "1,000 records": (1000, 1000), "1,000,000 records": (10**6, 8)}
# The call, the doubles in each array, and the calls of one run.
ARRAYS = {"allreduce of 8 B": ("allreduce", 1, 1000),
          "allreduce of 64 KiB": ("allreduce", 8192, 300),
          "allreduce of 16 MB": ("allreduce", 2 * 10**6, 6),
          "exchange of 16 MB with each member": ("exchange", 2 * 10**6, 6)}
MPIRUN = ["mpirun", "--allow-run-as-root", "--oversubscribe", "--bind-to", "none", "-n", str(SIZE),
          "--mca", "pml", "ob1", "--mca", "btl", "tcp,self", "--mca", "btl_tcp_if_include", "lo",
          "--mca", "oob_tcp_if_include", "lo", "--mca", "mpi_yield_when_idle", "1"]


def compile_programs(name: str, folder: str, library: pathlib.Path) -> tuple[str, str, str]:
    separate, embedded, mpi = f"{folder}/separate", f"{folder}/embedded", f"{folder}/mpi"
    source = str(HERE / name)
    embedding = [str(ROOT / "tests/e2e/embedded/embed.c"), "-lweft-embedded"]
    for program, extras in (separate, []), (embedded, embedding):
        subprocess.run(["cc", "-O2", f"-I{ROOT}", source, "-o", program, f"-L{library}", *extras,
                        "-lweft", f"-Wl,-rpath,{library}"], check=True)
    subprocess.run(["mpicc", "-O2", "-DWITH_MPI", source, "-o", mpi], check=True)
    return separate, embedded, mpi


def embedding_commands(cluster, program: str) -> list[list[str]]:
    """Returns the commands of members whose nodes form a new cluster."""
    from support.embedded import environment_of, unstarted_nodes  # The package reads WEFT.

    nodes = unstarted_nodes(cluster, SIZE, **SETTINGS)
    return [["env", *map("=".join, environment_of(node).items()), program, node.socket]
            for node in nodes]


def run_members(commands: list[list[str]], *arguments: object) -> list[list[str]]:
    """Returns the words that each member prints."""
    programs = [subprocess.Popen([*command, *map(str, arguments)],
                                 stdout=subprocess.PIPE, text=True) for command in commands]
    results = [line.split() for program in programs
               for line in program.communicate(timeout=120)[0].splitlines()]
    assert len(results) == SIZE and all(program.returncode == 0 for program in programs), results
    return results


def time_call_ms(commands: list[list[str]], *load: object) -> float:
    return max(float(microseconds) for (microseconds,) in run_members(commands, *load)) / 1000


def time_round_ms(commands: list[list[str]], records: int, rounds: int) -> float:
    """Runs the members, checks that each record arrived in its round, and returns the time of the
    slowest member."""
    results = run_members(commands, SIZE, records, rounds)
    expected = SIZE * records * sum(number * number for number in range(1, rounds + 1))
    assert sum(int(checksum) for _, checksum in results) == expected, results
    return max(float(microseconds) for microseconds, _ in results) / 1000


def bench_rounds(cluster, library: pathlib.Path, turns: int) -> None:
    nodes = cluster.start(SIZE, **SETTINGS)
    for source, time_ms, loads in (("group_rounds.c", time_round_ms, LOADS),
                                   ("group_arrays.c", time_call_ms, ARRAYS)):
        separate, embedded, mpi = compile_programs(source, cluster.dir, library)
        for name, load in loads.items():
            times = [(time_ms([[separate, node.socket] for node in nodes], *load),
                      time_ms(embedding_commands(cluster, embedded), *load),
                      time_ms([[*MPIRUN, mpi, "none"]], *load)) for _ in range(turns)]
            on_separate, on_embedded, on_mpi = zip(*times)
            row = f"round of a group, {name}"
            rows.compare(row, "ms", "Open MPI", on_separate, on_mpi)
            rows.compare(f"{row}, embedded", "ms", "Open MPI", on_embedded, on_mpi)
    rows.tell("memory of a node after those rounds",
              max(node.memory_kib() for node in nodes) / 1024, "MiB")


def main() -> None:
    os.environ["WEFT_JOB"] = "bench"  # Each member has its own socket among its arguments.
    arguments = rows.begin(__doc__.splitlines()[0])
    library = pathlib.Path(arguments.weft).resolve().parent
    rows.run([lambda cluster: bench_rounds(cluster, library, arguments.rounds)])


if __name__ == "__main__":
    main()
