"""Benchmarks and the deterministic simulator. Nothing imports this package; the CLI loads its commands by name."""
