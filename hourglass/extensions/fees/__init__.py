"""Settles paid streams in periods, and refunds the unused part of their deposits."""
