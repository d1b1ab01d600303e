"""A minimal aggregator extension, and the example for writing one."""
