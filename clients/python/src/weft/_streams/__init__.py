"""Connections to the node, and the requests, sources and sinks that run on them."""
