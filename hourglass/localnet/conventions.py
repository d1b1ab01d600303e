"""The names and limits that `hourglass dev` and a life share. Commands import this module while they start."""

STORY_FILE = "story.py"
MAX_OPERATORS = 25
"""Maximum number of operators on a local network. Each runs two processes, so more would overload a laptop."""
