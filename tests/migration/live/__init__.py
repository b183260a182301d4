"""Moves running clients from a real Kafka cluster to Ottla over a mirror link."""
