"""The terms of time-based schedules, and the times at which they are due."""
