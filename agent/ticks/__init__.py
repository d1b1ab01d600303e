"""An agent's steps for the ticks of a CONTINUOUS phase."""
