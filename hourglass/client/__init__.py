"""A Python client that registers and publishes workflows, starts executions and reads their results.

The client is built on web3.py, which is installed with the `client` extra and imported when a client connects.

Example:
    ```python
    async with Client("http://127.0.0.1:8545", state_machine, private_key) as client:
        await client.register(oracle)
        execution = await client.execute(oracle, b"ETH/USD")
        value = await execution.result(price)
    ```
"""

from hourglass.client.client import Client
from hourglass.client.execution import Execution
from hourglass.client.releases import Rollout
from hourglass.client.results import Result
from hourglass.client.service import DeployedSchedule
from hourglass.extensions.services.health import (
    EventAccount,
    EventOutcome,
    ServiceEffect,
    ServiceEvent,
    ServiceFunds,
    ServiceHealth,
    ServiceProblem,
    ServiceState,
)
from hourglass.operations.closing.outcome import Closing, Money
from hourglass.operations.feeds.site import DeployedContract
from hourglass.operations.registration import Registration
from hourglass.operations.safe.files import SafeBatch
from hourglass.operations.streaming import Streamed
from hourglass.project.name_clashes import explain_name_clashes

__all__ = [
    "Client",
    "Closing",
    "DeployedContract",
    "DeployedSchedule",
    "EventAccount",
    "EventOutcome",
    "Execution",
    "Money",
    "Registration",
    "Result",
    "Rollout",
    "SafeBatch",
    "ServiceEffect",
    "ServiceEvent",
    "ServiceFunds",
    "ServiceHealth",
    "ServiceProblem",
    "ServiceState",
    "Streamed",
]

explain_name_clashes()
