"""An agent's chain reads: those that verify a request, and those that it serves to handlers."""
