"""The batches in which a program reads committed records."""
