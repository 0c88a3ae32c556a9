"""Sources and producers."""
