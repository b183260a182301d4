"""Offline import from a real Kafka cluster, and export back to it."""
