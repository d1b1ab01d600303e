"""The list of the aggregator's extensions. To add a feature, give it a folder here and add it to this module."""

from collections.abc import Sequence
from functools import partial

from aggregator.extension import ExtensionFactory, NodeCore
from aggregator.extensions.delivery.extension import DeliveryExtension, DestinationChain
from aggregator.extensions.delivery.metrics import METRICS as DELIVERY_METRICS
from aggregator.extensions.delivery.sponsorship import DeliveryPayers
from aggregator.extensions.fees.extension import FeesExtension
from aggregator.extensions.fees.metrics import METRICS as FEE_METRICS
from aggregator.extensions.fees.record_store import RecordStore
from aggregator.extensions.schedules.extension import SchedulesExtension
from aggregator.extensions.schedules.metrics import METRICS as SCHEDULE_METRICS
from aggregator.extensions.services.console_sources import OpenSources
from aggregator.extensions.services.extension import ServicesExtension
from aggregator.extensions.tables.extension import TablesExtension
from aggregator.extensions.tables.metrics import METRICS as TABLE_METRICS
from aggregator.extensions.tables.refreshes import OpenVerifiers
from aggregator.metrics import METRICS as CORE_METRICS
from hourglass.extensions.delivery.contracts.port import Deliveries
from hourglass.extensions.delivery.contracts.reports_port import Reports
from hourglass.extensions.fees.earlier.meter import Meters
from hourglass.extensions.schedules.contracts.port import Schedules
from hourglass.extensions.schedules.contracts.renewals import RenewalAccounts

METRICS = (*CORE_METRICS, *DELIVERY_METRICS, *SCHEDULE_METRICS, *FEE_METRICS, *TABLE_METRICS)
"""The definitions of all aggregator metrics, including the extensions'. The documentation is generated from this list.
"""


def aggregator_extensions(
    *,
    deliveries: Deliveries | None = None,
    reports: Reports | None = None,
    other_chains: Sequence[DestinationChain] = (),
    payers: DeliveryPayers | None = None,
    schedules: Schedules | None = None,
    renewals: RenewalAccounts | None = None,
    meters: Meters | None = None,
    fee_records: RecordStore | None = None,
    services: OpenSources | None = None,
    verifiers: OpenVerifiers | None = None,
) -> list[ExtensionFactory]:
    """Return the extensions for `aggregator.node.run`.

    An extension is included even if its contracts are missing, so that every node has the same routes and metrics.
    """
    built: list[SchedulesExtension] = []

    def build_schedules(core: NodeCore) -> SchedulesExtension:
        built[:] = [SchedulesExtension(schedules, core, renewals)]
        return built[0]

    def build_services(core: NodeCore) -> ServicesExtension:
        return ServicesExtension(services, built[0].served_schedules, core)

    return [
        partial(DeliveryExtension, deliveries, reports, other_chains, payers),
        build_schedules,
        partial(FeesExtension, meters, fee_records),
        build_services,
        partial(TablesExtension, verifiers, [destination.sender for destination in other_chains]),
    ]
