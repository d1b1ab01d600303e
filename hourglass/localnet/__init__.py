"""Networks of real processes on one machine: anvil, NATS, the contracts and the nodes."""
