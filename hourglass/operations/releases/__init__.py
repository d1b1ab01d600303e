"""Builds, publishes and rolls back releases, and hands running streams over to them."""
