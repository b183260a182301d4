"""Ottla and Apache Kafka side by side on one machine: see docs/internals/benchmarking.md."""
