"""Ottla or Apache Kafka under lasting faults: see docs/internals/benchmarking.md."""
