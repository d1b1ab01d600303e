"""Benchmarks and the deterministic simulator. The CLI loads their commands by name; no production module imports them."""
