"""Reading, writing and redacting secrets."""
