"""Damaged, removed and restored files, and the files of earlier releases."""
