"""Claims without a mount, through the S3 gateway. Uses only the standard library."""
