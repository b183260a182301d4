"""The manual's links, commands and example programs."""
