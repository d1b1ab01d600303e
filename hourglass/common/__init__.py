"""Small utilities that depend on nothing else in this project."""
