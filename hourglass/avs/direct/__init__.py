"""Sets up an AVS's contracts from one account, without an AVS file or a timelock, as DevKit does."""
