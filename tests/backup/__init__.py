"""Backups, restores and recoveries."""
