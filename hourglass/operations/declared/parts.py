"""The rule by which the projects of one account share a daily limit: each adds its own part. Does no I/O."""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak


def part_keys(source: Chain, workflows: Iterable[str]) -> list[bytes]:
    """Return the keys of a project's part. A project has no name, so any of its workflows identifies it."""
    return [keccak(source.state_machine + name.encode()) for name in dict.fromkeys(workflows)]


@dataclass(frozen=True, slots=True)
class Part:
    """The wei per day that a contract has recorded for one project, and for all projects of the account."""

    own: int = 0
    total: int = 0

    @property
    def others(self) -> int:
        """The parts of the account's other projects."""
        return self.total - self.own

    def limit(self, current: int, declared: int, is_new: bool) -> int:
        """Return the account's limit after a publication.

        The limit is never lowered, because it may serve projects whose parts are not recorded.
        """
        return max(current + declared if is_new else current, self.others + declared)

    def limit_without(self, current: int) -> int:
        """Return the account's limit once the project is closed. A limit that was lowered by hand is not raised."""
        return max(current - self.own, min(current, self.others)) or current
