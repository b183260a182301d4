"""Scenarios for mirror links, with real clients and real clusters."""
