"""`meridian import` and `meridian export`."""
