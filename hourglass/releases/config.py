"""The `release` section of `hourglass.yaml`."""

from pydantic import field_validator

from hourglass.settings.types import StrictModel


class ReleaseConfig(StrictModel):
    """The files that a release contains."""

    include: tuple[str, ...] = ()
    """Patterns of files and folders to add to the bundle, such as `out/Feed.sol/Feed.json`. Use this for files that are
    omitted by default. A pattern with a slash is relative to the project folder. A pattern without a slash matches a
    name at any depth.
    """
    exclude: tuple[str, ...] = ()
    """Patterns of further files and folders to omit. They take precedence over `include`."""

    @field_validator("include", "exclude")
    @classmethod
    def _are_patterns(cls, patterns: tuple[str, ...]) -> tuple[str, ...]:
        for pattern in patterns:
            names = pattern.removeprefix("/").removesuffix("/").split("/")
            if {"", ".", ".."} & {*names} or "\\" in pattern or pattern.startswith("!"):
                raise ValueError("write patterns like /data/*.csv, without `.`, `..`, `!` or backslashes")
        return patterns
