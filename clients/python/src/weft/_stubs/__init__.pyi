"""The types of the extension, with one file for each of its parts."""
