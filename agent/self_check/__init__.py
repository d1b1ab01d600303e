"""Agent self-checks that detect a missing registration, a second agent with the same keys, and missed phases."""
