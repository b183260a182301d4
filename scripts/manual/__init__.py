"""Generates the manual's reference pages, and prepares its book."""
