"""The public surface, and its committed snapshot. See docs/compatibility.md."""
