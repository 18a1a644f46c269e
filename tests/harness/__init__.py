"""Starts Meridian and its peers on loopback, and holds what several topics share. Has no tests, and imports none."""
