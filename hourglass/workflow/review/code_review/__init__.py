"""Static analysis of handlers for nondeterminism (clocks, randomness, set order) and bugs such as missing awaits."""
