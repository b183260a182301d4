"""Checks of the schema registry with stock clients and outside suites. CI does not run them; see run.sh."""
