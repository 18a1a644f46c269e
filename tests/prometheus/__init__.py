"""Prometheus, its tools, and OpenTelemetry's SDK."""
