"""`hourglass schedule`: starts executions at scheduled times or in response to events."""
