"""The rules of the HTTP interface as a whole."""
