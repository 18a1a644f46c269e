"""Clusters that mix releases."""
