"""Killed leaders, full disks, wrong clocks and copied directories."""
