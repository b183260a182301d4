"""Imports, exports and mirror links with real Kafka clusters."""
