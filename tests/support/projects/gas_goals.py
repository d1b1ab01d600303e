"""What the templates may cost."""

ACTION_GOAL = 350_000
"""The most gas that the keeper's average action may take on an AVS's own verifier, with its upkeep."""
MONTH_GOALS_ETHER = {"security-monitor": 0.19, "keeper": 0.035, "price-oracle": 0.43, "yield": 0.02}
"""The most that a template's month may cost the author, at 0.5 gwei before the fork."""
