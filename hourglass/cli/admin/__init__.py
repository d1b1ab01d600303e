"""The commands of an AVS's owner and guardian."""
