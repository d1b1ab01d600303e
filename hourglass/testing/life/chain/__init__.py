"""An Ethereum chain on virtual time. Anvil runs its transactions and calls, and its empty blocks cost nothing."""
