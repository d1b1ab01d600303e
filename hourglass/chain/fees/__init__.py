"""Execution fees: the fee vault, account credits, and the tokens that the vault accepts."""
