"""Sinks that hand each record to the program as it arrives."""
