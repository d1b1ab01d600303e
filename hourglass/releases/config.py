"""The `release` section of `hourglass.yaml`."""

from pydantic import Field, field_validator

from hourglass.settings.types import StrictModel


class ReleaseConfig(StrictModel):
    """The files that a release contains, and the Python version that runs it."""

    include: tuple[str, ...] = ()
    """Patterns of files and folders to add to the bundle, such as `out/Feed.sol/Feed.json`. Use this for files that are
    omitted by default. A pattern with a slash is relative to the project folder. A pattern without a slash matches a
    name at any depth.
    """
    exclude: tuple[str, ...] = ()
    """Patterns of further files and folders to omit. They take precedence over `include`."""
    python: str = Field(default="3.14", pattern=r"^3\.[1-9][0-9]$")
    """The oldest Python version that your operators run, in quotes. The build checks the lock file against it. The
    default is the version of the agent's image.
    """

    @field_validator("include", "exclude")
    @classmethod
    def _are_patterns(cls, patterns: tuple[str, ...]) -> tuple[str, ...]:
        for pattern in patterns:
            names = pattern.removeprefix("/").removesuffix("/").split("/")
            if {"", ".", ".."} & {*names} or "\\" in pattern or pattern.startswith("!"):
                raise ValueError("write patterns like /data/*.csv, without `.`, `..`, `!` or backslashes")
        return patterns
