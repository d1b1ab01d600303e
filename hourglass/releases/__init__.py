"""Release bundles: their format, and building, validating, comparing and installing them."""
