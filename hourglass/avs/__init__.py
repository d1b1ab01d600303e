"""Describes an AVS in one file, and finds, plans and applies its deployment."""
