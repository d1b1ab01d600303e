"""In-memory fake of the chain for tests and the simulator. It reimplements the contracts' rules in Python."""
