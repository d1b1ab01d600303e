"""Clients and deployment helpers for the core contracts, Safes and timelocks."""
