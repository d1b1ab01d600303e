"""Hands out certified reports to whoever brings results to other chains by hand: `hourglass workflow deliver --chain`.

Anybody may ask. So the contract here is asked first whether the result is certified: operators are asked for no other.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.port import DeliveryArguments
from hourglass.extensions.delivery.jobs.report_signatures import CertifiedReport
from hourglass.extensions.delivery.jobs.reports import ReportWork
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ChainId


@dataclass(frozen=True, slots=True)
class ReportsByHand:
    """One aggregator's."""

    works: Sequence[ReportWork] = ()

    async def certified(self, chain_id: ChainId, arguments: DeliveryArguments) -> CertifiedReport:
        """What a quorum signs. Raises ConfigError for a chain that is not served, and ChainError."""
        work = next((one for one in self.works if one.chain_id == chain_id), None)
        if work is None:
            raise ConfigError(Reason.UNKNOWN_NAME, f"This aggregator does not serve chain {chain_id}.")
        return await work.deliveries.certified(arguments, work.turns.me)
