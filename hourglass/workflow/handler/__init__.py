"""What a handler receives when it runs: its context, its chain reader and its HTTP client."""
