"""Insurance, which pays the buyer if an execution fails or misses its deadline."""
