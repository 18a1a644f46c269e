"""`SELECT INTO` and continuous queries."""
