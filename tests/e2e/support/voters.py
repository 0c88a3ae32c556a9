"""Helpers for tests that stop, empty and replace the voters of a cluster."""


from support.cluster import wait_until


def commits_of(node):
    return node.info().get("commits", {})


def voters_are(nodes, *ids):
    """Waits until these nodes have one history, whose voters are `ids` and are all present."""
    wanted = [{"id": str(number), "present": True} for number in ids]

    def is_so():
        states = [commits_of(node) for node in nodes]
        return (all(state.get("voters") == wanted for state in states) and
                len({state["history"] for state in states}) == 1)

    wait_until(f"the voters are {ids}", is_so)


def trouble_of(node):
    return node.call("health")[1]["commit_trouble"] or ""


class Voters:
    """A mixin for a ClusterTest with Stories, whose nodes keep their data directories."""

    def commit_record(self, node, record, *args):
        """Commits a record to a new sink on the node, and returns the sink's directory."""
        directory = self.path(f"out{self.programs()}")
        sink = self.recv(node, "--commit-to", directory)
        self.sinks_on(node, [node], key="weft:commits")
        source = self.source(node, *args)
        source.write([record])
        self.end_input(source, sink)
        return directory
