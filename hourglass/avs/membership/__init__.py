"""The steps by which parties join and leave an AVS."""
