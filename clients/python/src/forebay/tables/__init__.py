"""`python -m forebay.tables` lists the files of a table for a warm-up. It has no Python API."""
