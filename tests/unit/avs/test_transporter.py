"""The rule by which EigenLayer's latest root is late."""

from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.avs.transporter import LateRoot, find_late_root
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.chain.tables.eigenlayer import MAINNET, SEPOLIA
from hourglass.chain.tables.roots import read_latest_root
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

VERIFIER, UPDATER, ROOT = Address(b"\x01" * 20), Address(b"\x02" * 20), 1_777_500_000


@pytest.mark.parametrize(("chain_id", "interval_s"), [(MAINNET, 7 * DAY_S), (SEPOLIA, DAY_S), (5, 7 * DAY_S)])
@pytest.mark.parametrize("excess_s", [0, 1])
async def test_a_root_is_late_after_its_chains_interval_and_the_grace(
    chain_id: int, interval_s: int, excess_s: int
) -> None:
    head = Mock(timestamp=ROOT + interval_s + TRANSPORT_GRACE_S + excess_s)
    chain = Mock(
        chain_id=chain_id,
        view_or_none=AsyncMock(side_effect=[UPDATER, ROOT]),
        head=AsyncMock(return_value=head),
    )
    assert (await find_late_root(chain, VERIFIER) is not None) == bool(excess_s)
    assert chain.view_or_none.call_args.args[1:] == (UPDATER, "getLatestReferenceTimestamp")


@pytest.mark.parametrize(
    ("lifetimes_s", "is_expired"), [([99], True), ([100], False), ([0], False), ([99, 100], False)]
)
def test_a_root_has_expired_only_if_no_sets_table_can_be_valid(
    lifetimes_s: list[int], is_expired: bool
) -> None:
    assert LateRoot(MAINNET, ROOT, 100, 10).under_limits(lifetimes_s).is_expired == is_expired


@pytest.mark.parametrize("answered", [0, 1])
async def test_an_endpoints_failure_is_not_read_as_an_updater_without_roots(answered: int) -> None:
    responses = ["0x" + UPDATER.rjust(32, b"\0").hex()][:answered]
    rpc = Mock(
        spec=["request", "url"],
        request=AsyncMock(side_effect=[*responses, ChainError(Reason.CHAIN_UNREACHABLE)]),
    )
    with pytest.raises(ChainError):
        await read_latest_root(
            ContractCalls(rpc, MAINNET, ZERO_ADDRESS, load_contract("OperatorTable")), VERIFIER
        )
