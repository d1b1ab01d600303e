"""The seam through which Hourglass's own tests add checks to a life. `live` uses this default."""

from hourglass.testing.life.episodes import Episode
from hourglass.testing.life.report import Report
from hourglass.testing.life.world import StageHooks, World


class Observer(StageHooks):
    """Follows one run of a life. This class does nothing."""

    async def start(self, world: World, report: Report) -> None:
        """Begin to follow a world, whose project has just been published."""

    async def prepare(self, episode: Episode) -> float:
        """Prepare an episode that is due, and return the time before which it must not begin."""
        return 0.0

    def record_wait(self, view: str, start: float, within_s: int) -> None:
        """Record an expectation that has just been met."""

    def finish(self) -> None:
        """Judge a life that has ended or failed, while its chain still answers."""
