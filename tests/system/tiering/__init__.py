"""Tiered storage as a backup."""
