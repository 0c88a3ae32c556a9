"""The goal and the regression limit of each benchmark result.

A goal is what Weft aims for, and may be out of reach today. A limit lies outside the noise of an
idle machine, so a result that misses it indicates a regression. To set a limit, take the goal or
the worst known result, whichever is worse, and allow for this much noise:

    counts, such as copies, round trips or busy threads     10 %
    ratios to a baseline, and times that timers determine   30 %
    other times, rates and sizes                            a factor of two
    exponents of growth                                     0.2
"""

from typing import NamedTuple


class AtLeast(NamedTuple):
    goal: float
    limit: float
    sign = "≥"

    @staticmethod
    def meets(value, bound):
        return value >= bound


class AtMost(NamedTuple):
    goal: float
    limit: float
    sign = "≤"

    @staticmethod
    def meets(value, bound):
        return value <= bound


# A target applies to the row's ratio if the row has a baseline, and otherwise to its value.
TARGETS = {
    "Rust, one task, time for a record": AtMost(1.5, 2),
    "Rust, 64 tasks, time for a record": AtMost(0.8, 1.1),
    "C peers, unencrypted, 64 B": AtLeast(3, 1.8),
    "C peers, unencrypted, 4 KiB": AtLeast(2, 1.2),
    "C peers, unencrypted, 64 KiB": AtLeast(1.3, 0.78),
    "C peers, unencrypted, 1 MiB": AtLeast(1.3, 0.78),
    "C peers, ChaCha, 64 B": AtLeast(7, 4.2),
    "C peers, ChaCha, 4 KiB": AtLeast(1.8, 1.1),
    "C peers, ChaCha, 64 KiB": AtLeast(1, 0.6),
    "C peers, ChaCha, 1 MiB": AtLeast(1, 0.6),
    "C peers, AEGIS, 64 B": AtLeast(10, 6),
    "C peers, AEGIS, 4 KiB": AtLeast(3, 1.8),
    "C peers, AEGIS, 64 KiB": AtLeast(2.4, 1.4),
    "C peers, AEGIS, 1 MiB": AtLeast(2.4, 1.4),
    "C peers, eight, 64 KiB": AtLeast(1, 0.6),
    "C peers, eight, 1 MiB": AtLeast(1.05, 0.63),
    "Python peers, unencrypted, 64 B": AtLeast(1.5, 0.9),
    "Python peers, unencrypted, 4 KiB": AtLeast(1.25, 0.75),
    "Python peers, unencrypted, 64 KiB": AtLeast(0.95, 0.57),
    "Python peers, unencrypted, 1 MiB": AtLeast(0.95, 0.57),
    "Python peers, unencrypted, word count": AtLeast(1.6, 0.96),
    "asyncio service, 96 clients": AtLeast(1.5, 1.05),
    "asyncio service, 3 clients": AtLeast(1.1, 0.77),
    "asyncio service, 16 KiB": AtLeast(1.3, 0.91),
    "asyncio service, FastAPI": AtLeast(1, 0.7),
    "C peers, unencrypted, round trip": AtMost(1.15, 1.8),
    "C peers, unencrypted, round trip, receiving thread": AtMost(1.5, 2),
    "Python peers, unencrypted, round trip": AtMost(1.25, 2),
    "peers, unencrypted, node when busy": AtMost(64, 128),
    "GROUP BY, 1,000 keys, processor, timely": AtMost(0.9, 1.2),
    "GROUP BY, 1,000,000 keys, processor, timely": AtMost(1.3, 1.7),
    "GROUP BY, 1,000,000 keys, memory": AtMost(200, 400),
    "1,000 auctions, pause, grow": AtMost(1, 1.3),
    "1,000 auctions, pause, shrink": AtMost(1, 1.3),
    "1,000 auctions, pause, lose a machine": AtMost(6, 7.8),
    "1,000 auctions, read again, grow": AtMost(0, 0),
    "1,000 auctions, read again, shrink": AtMost(0, 0),
    "1,000,000 auctions, read again, grow": AtMost(0, 0),
    "1,000,000 auctions, read again, shrink": AtMost(0, 0),
    "1,000 auctions, processor": AtMost(1, 2),
    "latency of peers, p50, timely": AtMost(2, 2.6),
    "barrier, 100 us a record, time": AtMost(0.5, 0.65),
    "barrier, 1,000 us a record, time": AtMost(0.5, 0.65),
    "round of barriers among 3, processor, timely": AtMost(1.7, 2.9),
    "round of barriers among 30, processor, timely": AtMost(1.2, 1.9),
    "timely, exchange, one worker, processor": AtMost(1.4, 1.8),
    "timely, exchange, two workers, processor": AtMost(1.3, 1.7),
    "timely, search, one worker, processor": AtMost(1.15, 1.5),
    "timely, search, two workers, processor": AtMost(1.15, 1.5),
    "timely, barriers, one worker, processor": AtMost(2.2, 2.9),
    "timely, barriers, two workers, processor": AtMost(2.2, 2.9),
    "round of a group, no records": AtMost(2.5, 3.3),
    "round of a group, 1,000 records": AtMost(3, 3.9),
    "round of a group, 1,000,000 records": AtMost(3, 3.9),
    "round of a group, allreduce of 8 B": AtMost(3.5, 4.6),
    "round of a group, allreduce of 64 KiB": AtMost(2.5, 4.9),
    "round of a group, allreduce of 16 MB": AtMost(2, 2.6),
    "round of a group, exchange of 16 MB with each member": AtMost(2, 3.9),
    "memory of a node after those rounds": AtMost(64, 64),
    "100 nodes: a commit of 3 busy nodes, frames": AtMost(50, 55),
    "frames of 64 B": AtLeast(0.85, 0.52),
    "frames of 256 B": AtLeast(0.85, 0.59),
    "frames of 1 KiB": AtLeast(0.85, 0.59),
    "frames of 24 KiB": AtLeast(0.85, 0.59),
    "frames of 64 KiB": AtLeast(0.9, 0.63),
    "frames of 1024 KiB": AtLeast(0.85, 0.59),
    "frames of 64 B, ZeroMQ": AtLeast(8, 5.6),
    "frames of 1 KiB, ZeroMQ": AtLeast(4, 2.8),
    "frames of 24 KiB, ZeroMQ": AtLeast(2.5, 1.8),
    "frames of 64 KiB, ZeroMQ": AtLeast(2, 0.98),
    "frames of 1024 KiB, ZeroMQ": AtLeast(1, 0.5),
    "frames of 1 KiB, LaminarDB": AtLeast(40, 28),
    "frames of 24 KiB, LaminarDB": AtLeast(4, 2.8),
    "frames of 64 KiB, LaminarDB": AtLeast(5, 3.5),
    "records of 64 B": AtLeast(0.85, 0.59),
    "records of 1 KiB": AtLeast(0.85, 0.59),
    "records of 64 B, 3 sinks": AtLeast(0.7, 0.49),
    "records of 1 KiB, 3 sinks": AtLeast(0.85, 0.59),
    "records of 64 B, 16 sinks": AtLeast(0.45, 0.32),
    "records of 1 KiB, 16 sinks": AtLeast(0.65, 0.45),
    "encrypted frames of 64 B": AtLeast(0.45, 0.32),
    "encrypted frames of 1 KiB": AtLeast(0.5, 0.35),
    "encrypted frames of 24 KiB": AtLeast(0.5, 0.35),
    "encrypted frames of 64 KiB": AtLeast(0.5, 0.35),
    "encrypted frames of 1024 KiB": AtLeast(0.5, 0.35),
    "system calls at frames of 64 B": AtMost(0.05, 0.065),
    "system calls at frames of 24 KiB": AtMost(1, 1.3),
    "records of 24 B, confirmed": AtLeast(20, 10),
    "copies of a record of 100 B": AtMost(3.5, 3.9),
    "allocations for records of 100 B": AtMost(100, 110),
    "gossip exchange at 1000 members": AtMost(2, 4),
    "gossip exchange at 10000 members": AtMost(40, 80),
    "gossip of 1000 members, of a core": AtMost(0.5, 1),
    "gossip of 1000 members, bytes a second": AtMost(90000, 99000),
    "gossip of 1000 members, longest silence": AtMost(2500, 3200),
    "gossip of 1000 members, a death is known after": AtMost(6000, 7800),
    "gossip of 10000 members, of a core": AtMost(3, 6),
    "gossip of 10000 members, bytes a second": AtMost(500000, 550000),
    "gossip of 10000 members, longest silence": AtMost(2500, 3200),
    "gossip of 10000 members, a death is known after": AtMost(8000, 11000),
    "gossip exchange, growth to 1000": AtMost(1.1, 1.3),
    "gossip exchange, growth to 10000": AtMost(1.4, 1.6),
    "bytes of it, growth to 10000": AtMost(1, 1.2),
    "owner of a key, growth to 1000": AtMost(0.05, 0.25),
    "placement, growth to 1000": AtMost(1.15, 1.35),
    "setting keys, growth to 100000": AtMost(1.15, 1.35),
    "memory of keys, growth to 100000": AtMost(1.15, 1.35),
    "keys to a new node, growth to 100000": AtMost(1.15, 1.35),
    "one key to a node, growth to 100000": AtMost(0.15, 0.35),
    "expiry of keys, growth to 100000": AtMost(1.15, 1.35),
    "kv ls, growth to 100000": AtMost(1.15, 1.35),
    "kv watch, growth to 100000": AtMost(1.15, 1.35),
    "one key to kv watch, growth to 100000": AtMost(0.15, 0.35),
    "opening streams, growth to 4096": AtMost(1.15, 1.35),
    "memory of streams, growth to 4096": AtMost(1.15, 1.35),
    "record of a stream, growth to 4096": AtMost(0.2, 0.4),
    "record beside programs, growth to 1022": AtMost(0.1, 0.3),
    "record of a source, growth to 1024": AtMost(0.2, 0.4),
    "record to a sink, growth to 1000": AtMost(0.2, 0.4),
    "starting a source, growth to 1000": AtMost(1.15, 1.35),
    "record of a stage, growth to 512": AtMost(0.2, 0.4),
    "checkpoint of stages, growth to 512": AtMost(1.15, 1.35),
    "report of stages, growth to 1024": AtMost(1.15, 1.35),
    "list of sinks, growth to 1024": AtMost(1.15, 1.35),
    "byte of a long record, growth to 262144": AtMost(0.05, 0.25),
    "byte from LaminarDB, growth to 16777216": AtMost(0.2, 0.4),
    "record behind a backlog, growth to 10000": AtMost(0.1, 0.3),
    "ack before a backlog, growth to 10000": AtMost(0.1, 0.3),
    "repeating a backlog, growth to 100000": AtMost(1.15, 1.35),
    "lines of 100 B, send to recv": AtLeast(1, 0.5),
    "lines of 100 B into a pipe, two nodes": AtMost(1.15, 2.1),
    "Python client, lines of 100 B sent": AtLeast(0.5, 0.25),
    "Python client, lines of 100 B received": AtLeast(0.5, 0.25),
    "checkpoint, 3 idle nodes, p99": AtMost(5000, 10000),
    "lines of 3 nodes, a checkpoint each second": AtLeast(0.98, 0.69),
    "lines of 100 B into committed files": AtLeast(0.9, 0.56),
    "lines of 100 B into files of 2 fixed partitions": AtLeast(0.95, 0.66),
    "lines of 100 B through weft pipe": AtLeast(0.35, 0.24),
    "processor time of a commit beside quiet sources": AtMost(1.5, 2),
    "latency of a commit beside quiet sources": AtMost(1.5, 2),
    "job beside quiet sources": AtLeast(0.8, 0.56),
    "memory added by a commit beside quiet sources": AtMost(1000, 2000),
    "processor time of a commit beside idle stages": AtMost(1.5, 2),
    "latency of a commit beside idle stages": AtMost(1.5, 2),
    "job beside idle stages": AtLeast(0.8, 0.56),
    "memory added by a commit beside idle stages": AtMost(1000, 2000),
    "latency of a record beside a slow stage": AtMost(1.5, 2),
    "round trips until a batch is processed": AtMost(3.6, 4.1),
    "syncs until a batch is processed": AtMost(5, 5.5),
    "round trips until a result is in PostgreSQL": AtMost(9, 11),
    "syncs until a result is in PostgreSQL": AtMost(6, 7.9),
    "gap between commits when a node is killed": AtMost(1.5, 2),
    "gap between commits when a node is frozen": AtMost(2.5, 3.2),
    "gap between commits when a node is cut off": AtMost(2.5, 3.2),
    "backlog of a followed file": AtLeast(0.8, 0.56),
    "a line of a followed file until the node has it, worst": AtMost(50, 100),
    "processor time for 1,000 rotated files": AtMost(15, 20),
    "processor time of an idle follower": AtMost(0.5, 1),
    "confirmed requests on 64 connections": AtLeast(7000, 3500),
    "job with polars, time": AtMost(4, 8.4),
    "job with polars, CPU": AtMost(7, 15),
    "latency at 1,000 rows/s, p50": AtMost(1, 2.1),
    "latency at 1,000 rows/s, p99": AtMost(0.8, 1),
    "latency through a pipe, p50": AtMost(4.2, 6.4),
    "latency through a pipe, p99": AtMost(3.8, 4.9),
    "latency among 20 nodes, p50": AtMost(1.4, 1.9),
    "job with awk, time": AtMost(2, 2.6),
    "starting three nodes until the cluster is usable": AtMost(0.08, 0.16),
    "job of 1,000 rows": AtMost(0.09, 0.2),
    "return of a dead node at a new address": AtMost(0.4, 0.8),
    "restart of a killed node at a new address": AtMost(0.4, 0.8),
    "job in PostgreSQL, time": AtMost(7, 18),
    "latency in PostgreSQL, p50": AtMost(50, 100),
    "start of an added worker until its first results": AtMost(2, 4),
    "kill -9 of a worker and its node until results resume": AtMost(2, 2.6),
    "silent loss of a machine until results resume": AtMost(15, 20),
    "latency after an hour, p50": AtMost(1.2, 1.6),
    "latency after 15 minutes of a snapshot, p50": AtMost(2, 2.6),
    "size of the tables before the snapshot": AtMost(1.2, 1.6),
    "size of the tables after an hour": AtMost(1.2, 1.6),
    "wait for a call, p50": AtMost(1.5, 2),
    "wait for a call, p95": AtMost(2.5, 3.2),
    "wait beside a failing key, p50": AtMost(1.5, 2),
    "wait beside a failing key, p95": AtMost(2.5, 3.2),
    "share of busy threads after adding workers": AtLeast(0.95, 0.85),
    "calls with 10,000 waiting, one key first": AtLeast(15, 8),
    "calls with 100,000 waiting, evenly spread keys": AtLeast(10, 7),
    "static: lines between two nodes": AtMost(1.15, 1.5),
    "static: lines, encrypted": AtMost(1.15, 1.5),
    "static: lines into committed files": AtMost(1.3, 1.7),
    "a single line until it is in a file, p99": AtMost(50, 100),
    "kill -9 of a sink until its lines are in files, p99": AtMost(1000, 1300),
    "kill -9 of a node until its lines are in files, p99": AtMost(1000, 1300),
    "kill -9 of the leader until the next checkpoint, p99": AtMost(1000, 1300),
}

# The targets of these rows apply to their values, although they have a baseline.
OF_VALUE = {"lines of 100 B, send to recv", "checkpoint, 3 idle nodes, p99",
            "share of busy threads after adding workers"}

# The rate of a limited link does not depend on the machine, so these targets apply to the values.
FULL_LINK = {"files sent exactly once on a full link": AtLeast(80, 56)} | {
    f"{name} on a full link{cipher}": target
    for cipher in ("", ", encrypted")
    for name, target in {"a request": AtMost(200, 400), "a group's round": AtMost(100, 200),
                         "a commit": AtMost(300, 600), "a checkpoint": AtMost(300, 600),
                         "the load": AtLeast(90, 63)}.items()}
TARGETS |= FULL_LINK
OF_VALUE |= FULL_LINK.keys()
