"""Admission control: decides which ticks and phases begin while the nodes are overloaded."""
