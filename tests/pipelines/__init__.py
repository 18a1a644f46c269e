"""`meridian connect`."""
