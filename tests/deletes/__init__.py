"""Deletes, drops and retention policies."""
