"""Encodes calls, and decodes what contracts and RPC endpoints return."""
