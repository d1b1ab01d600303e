"""The seam through which Hourglass's own tests add checks to a life, and choose its AVS. `live` uses this default."""

from typing import TYPE_CHECKING

from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.testing.life.avs import Avs, deploy_avs
from hourglass.testing.life.project import Project

if TYPE_CHECKING:
    from hourglass.testing.life.episodes import Episode
    from hourglass.testing.life.report import Report
    from hourglass.testing.life.world import World


class Observer:
    """Follows one run of a life. This class deploys the usual AVS, and does nothing else."""

    async def deploy_avs(self, chain: DevelopmentChain, project: Project, operators: int) -> Avs:
        """Deploy the AVS that runs the project."""
        return await deploy_avs(chain, project.operator_sets, operators, project.required_stake)

    async def start(self, world: "World", report: "Report") -> None:
        """Begin to follow a world, whose project has just been published."""

    async def prepare(self, episode: "Episode") -> float:
        """Prepare an episode that is due, and return the time before which it must not begin."""
        return 0.0

    def record_wait(self, view: str, start: float, within_s: int) -> None:
        """Record an expectation that has just been met."""

    def record_skip(self, seconds: int) -> None:
        """Record a skip that is about to begin."""

    def finish(self) -> None:
        """Judge a life that has ended or failed, while its chain still answers."""
