"""The cost of each feature that users wait for: see docs/internals/benchmarking.md."""
