"""The names and numbers of series, and series that come and go."""
