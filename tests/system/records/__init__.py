"""Searching, counting, exporting and copying records."""
