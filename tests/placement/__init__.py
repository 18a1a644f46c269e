"""Resizes, readers and regions."""
