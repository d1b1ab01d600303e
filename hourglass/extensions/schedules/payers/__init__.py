"""The payer of a schedule: its owner's balance, or a deposit of its own. Nothing here does I/O."""
