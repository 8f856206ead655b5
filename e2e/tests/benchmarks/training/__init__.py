"""Simulated accelerators that read with the parameters of MLPerf Storage."""
