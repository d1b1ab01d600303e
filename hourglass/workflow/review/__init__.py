"""Finds likely mistakes in valid workflows, and draws workflows."""
