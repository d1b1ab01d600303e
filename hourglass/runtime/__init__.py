"""Asyncio utilities shared by nodes and commands: timeouts, the HTTP client and batched signature checks."""
