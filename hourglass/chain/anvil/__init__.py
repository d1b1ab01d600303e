"""Installs and runs Foundry's anvil, for local networks and for the simulation of a Safe's batches."""
