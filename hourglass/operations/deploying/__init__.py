"""Deploys the contracts that add features to an existing network."""
