"""Overloads, operations and faults on brokers whose volumes have a limited throughput."""
