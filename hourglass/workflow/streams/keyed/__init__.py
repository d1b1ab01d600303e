"""Keyed streams: many integer values per tick, certified under one Merkle root."""
