"""Benchmarks and the deterministic simulator. The CLI loads their commands by name; nothing else imports them."""
