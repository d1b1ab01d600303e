"""Creates and funds schedules, and the renewal accounts that replace streams."""
