"""The same work through each interface, beside the usual tool on the store."""
