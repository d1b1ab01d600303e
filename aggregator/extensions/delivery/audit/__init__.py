"""Compares the values that reach feeds with the values that this aggregator saw certified."""
