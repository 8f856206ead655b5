"""Reads and writes between nodes, each beside the least work for the same result."""
