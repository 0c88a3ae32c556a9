"""Helpers that know nothing about nodes or their protocol."""
