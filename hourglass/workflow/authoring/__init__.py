"""The `Workflow` class and its decorators, which compile an author's code to a definition."""
