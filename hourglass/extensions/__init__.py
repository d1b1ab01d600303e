"""Optional features built on the core. The agent, the aggregator and their libraries never import this package."""
