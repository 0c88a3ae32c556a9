"""Prints the SQL that creates the workers' tables, for a user who may not create them."""

from ._database import read_schema

print(read_schema(), end="")
