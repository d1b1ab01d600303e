"""In-memory fake of `AtCostVault`, at the level of its ABI, so that the real clients read it.

Each kind of call uses a fixed amount of gas. The fake has no pricer, and no recipient rejects ether.
"""
