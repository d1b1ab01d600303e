"""The payer of the schedules and the renewal account of a plan."""
