"""Detects operators that sign conflicting results, and stores the evidence."""
