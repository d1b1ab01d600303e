"""Builds the reports that the status API, the console, the alerts and the metrics show."""
