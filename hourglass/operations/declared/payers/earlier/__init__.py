"""Accounts with deposits of their own, which earlier vaults require. This kind gets only fixes."""
