"""InfluxDB's clients and tools, unchanged."""
