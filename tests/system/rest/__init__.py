"""Tests of the REST Proxy API."""
