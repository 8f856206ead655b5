"""Each module measures the rows that share one setup."""
