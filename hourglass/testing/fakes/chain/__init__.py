"""The chain's in-memory twin, for tests and the simulator: the contracts' rules on plain values, behind one port."""
