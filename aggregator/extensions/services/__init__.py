"""Lists services on the console's first page."""
