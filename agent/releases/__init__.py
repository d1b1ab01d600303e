"""The operator's side of releases: which ones to accept, their installation, and their confined processes."""
