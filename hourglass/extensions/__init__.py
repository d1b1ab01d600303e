"""Clients for the optional features that build on the core. `aggregator.extensions` has their jobs."""
