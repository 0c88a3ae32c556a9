"""Committing sinks, which store records until they are committed, and their directories."""
