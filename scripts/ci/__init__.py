"""Runs the suites of .ci/suites.toml."""
