"""A read that failed is reported, and never taken for an empty result."""

from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.operator_keys import OperatorKeys
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.errors import BusError, ChainError
from hourglass.reasons import Reason
from hourglass.records import timeline_reader
from hourglass.records.sources import Sources
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId

ACCOUNT = Address(b"\x11" * 20)


async def test_an_operator_rejoins_without_a_socket_only_if_the_registrar_has_none() -> None:
    rpc = Mock(spec=["url", "request"])
    rpc.request = AsyncMock(side_effect=[ChainError(Reason.RATE_LIMITED), RpcRefusedError({"code": 3})])
    chain = EvmChain(rpc, ChainId(1), ACCOUNT, load_contract("WorkflowStateMachine"))
    keys = Mock(chain=chain, operator=ACCOUNT, _read_one=AsyncMock(return_value=ACCOUNT))
    with pytest.raises(ChainError):
        await OperatorKeys._registration_data(keys)
    assert await OperatorKeys._registration_data(keys) == b""


async def test_a_timeline_reports_a_bus_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    failure, report = BusError(Reason.BUS_UNREACHABLE), Mock()
    monkeypatch.setattr(timeline_reader, "read_execution_messages", Mock(side_effect=failure))
    sources = Sources(bus=Mock(), on_bus_failure=report)
    assert await timeline_reader._read_bus_entries(sources, ExecutionId(bytes(32))) == []
    report.assert_called_once_with(failure)
    assert sources.bus is not None, "a followed timeline reads the bus again at the next block"
