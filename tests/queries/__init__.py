"""Answers under load, their memory, and random InfluxQL."""
