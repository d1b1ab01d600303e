"""How parties join and leave an AVS."""
