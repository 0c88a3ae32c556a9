"""The tests of Python's peers, groups, sources and sinks once more, on embedded nodes."""

from libraries import collectives_test, python_groups_test, python_test
from peers import (
    asyncio_test,
    peer_ends_test,
    peer_flow_test,
    peer_pace_test,
    peer_stops_test,
    python_engines_test,
    python_peers_test,
)
from support.embedded import OnEmbeddedNodes


class ForRelease(OnEmbeddedNodes):
    is_release_check = True


class Basics(OnEmbeddedNodes, python_peers_test.Basics):
    pass


class Sharing(OnEmbeddedNodes, python_peers_test.Sharing):
    def test_ctrl_c_at_any_line_is_as_harmless_with_shared_memory(self):
        """An embedded node takes large frames by reference instead."""
        self.interrupt_each_line(100_000, lambda _: None)


class Limits(ForRelease, python_peers_test.Limits):
    pass


class Alike(ForRelease, python_engines_test.Alike):
    # This test would count the nodes' own wake-ups. embedded_test.py has its counterpart.
    test_handle_that_is_held_back_lets_the_process_sleep = None


class Credit(ForRelease, peer_flow_test.Credit):
    pass


class Alignment(ForRelease, peer_flow_test.Alignment):
    pass


class Programs(ForRelease, peer_flow_test.Programs):
    pass


class FlushedSenders(ForRelease, peer_ends_test.FlushedSenders):
    pass


class SilentSenders(ForRelease, peer_stops_test.SilentSenders):
    pass


class EnclosingTimeouts(ForRelease, peer_pace_test.EnclosingTimeouts):
    pass


class Flow(ForRelease, asyncio_test.Flow):
    pass


class FlowOnUvloop(OnEmbeddedNodes, asyncio_test.FlowOnUvloop):
    pass


class Cancellations(ForRelease, asyncio_test.Cancellations):
    pass


class CancellationsOnUvloop(ForRelease, asyncio_test.CancellationsOnUvloop):
    pass


class TaskCalls(ForRelease, asyncio_test.Calls):
    # This test counts the sockets of a handle, which has none on an embedded node.
    test_forked_child_is_refused_and_keeps_no_connection = None


class GroupBasics(OnEmbeddedNodes, python_groups_test.Basics):
    pass


class GroupCalls(ForRelease, python_groups_test.Calls):
    pass


class Collectives(ForRelease, collectives_test.Calls):
    pass


class Aborts(ForRelease, collectives_test.Aborts):
    pass


class Client(ForRelease, python_test.PythonClient):
    pass


class Stress(python_engines_test.Stress):
    is_release_check = True

    def environment(self):
        return {"EMBEDS_NODE": "1"}
