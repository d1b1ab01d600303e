"""Who pays for the schedules and the renewal account of a plan."""
