"""Clients for fee vaults."""
