"""Sets up a project's contracts, feeds, funding and schedules on a local network."""
