"""The error with which a check ends a life."""


class CheckError(AssertionError):
    """A check of the life, or a story's expectation, has failed."""

    def __init__(self, check: str, text: str) -> None:
        super().__init__(text)
        self.check = check
        """Identifies the kind of failure. A reduction keeps only the faults that cause the same kind."""
