"""Compares an AVS file with the chains, and plans the missing calls."""
