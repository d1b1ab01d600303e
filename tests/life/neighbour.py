"""A second service on the author's account. Anyone can emit its event, so it can spend the whole budget."""

from hourglass import Context, Workflow, contract
from hourglass.operations.project.funding_settings import FundingConfig
from life.launch import Project
from life.services import Service

BOARD = "0x" + "b0" * 20
board = contract(BOARD, abi="event Posted(uint256 number);")
workflow = Workflow("neighbour", operator_set=1, threshold="66.67%")
workflow.on_event(board, board.Posted)


@workflow.immediate(timeout="5m")
async def note(ctx: Context) -> bool:
    return True


class Neighbour(Service):
    """Its own work is not judged, because its budget may rightly stop it."""

    posts, noisy_day = 0, None

    def load_project(self):
        return Project(None, workflow, {}, {}, FundingConfig(deposit="5 ether", per_day="0.1 ether"))

    def demand(self, random):
        self.posts += 1
        self.chain.emit(BOARD, "Posted(uint256)", self.posts)

    def most_starts(self, seconds):
        return self.posts
