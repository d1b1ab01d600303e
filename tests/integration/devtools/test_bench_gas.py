"""`hourglass bench gas`: every transaction is mined, and costs what its storage does."""

from importlib import resources
from pathlib import Path

import pytest

from hourglass.chain.transactions.measured_gas import STORE_HASHES
from hourglass.chain.transactions.storage_costs import STANDARD_SLOT_GAS
from hourglass.devtools.bench.gas import measure
from hourglass.devtools.bench.gas_meter import count_new_slots
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.measured_gas import DELIVER, SET_CONSUMER


async def test_each_transaction_is_measured_on_the_given_contracts() -> None:
    with resources.as_file(resources.files("hourglass.chain").joinpath("abi")) as folder:
        measured = {row["transaction"]: row for row in await measure(folder)}
    result = measured["submitPhaseResult, a hash"]
    assert measured["a new storage slot"]["gas"] == STANDARD_SLOT_GAS
    for missing, named in ((1, "1 operator"), (10, "10 operators")):
        row = measured[f"submitPhaseResult, a hash, {named} missing"]
        assert row["new slots"] == result["new slots"] + 4 * missing
        assert row["gas"] > result["gas"] + 4 * missing * STANDARD_SLOT_GAS
    by_hash = measured["submitPhaseResult, 4,096 bytes by their hash"]
    assert by_hash["new slots"] < 10 < 100 < measured["submitPhaseResult, 4,096 bytes"]["new slots"]
    assert measured["submitPhaseResult, a hash, with fees"]["paid back"] in ("98 %", "99 %", "100 %")
    assert measured["deliver, to a bare consumer"]["gas"] == pytest.approx(DELIVER.gas, rel=0.05)
    assert measured["setConsumer"]["gas"] == pytest.approx(SET_CONSUMER.gas, rel=0.05)
    assert measured["storeHashesOnly"]["gas"] == pytest.approx(STORE_HASHES.gas, rel=0.05)
    first, further = measured["update of a keyed feed, first key"], measured["for each further key"]
    assert first["new slots"] == further["new slots"] == 0
    assert 15_000 < further["gas"] <= 25_000 < first["gas"] <= 270_000
    for consumer in ("a bare consumer", "PriceFeed", "FixedCall", "WorkflowStarter"):
        later, first = (measured[f"deliver, to {consumer}{which}"] for which in ("", ", first of 256"))
        assert first["new slots"] > later["new slots"]


async def test_a_folder_without_the_contracts_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"WorkflowRegistry\.json"):
        await measure(tmp_path)


def test_a_slot_is_new_if_it_was_empty_and_is_not_any_more() -> None:
    trace = {
        "pre": {"0xa": {"storage": {"0x1": "0x5", "0x2": "0x0", "0x3": "0x7"}}},
        "post": {
            "0xa": {"storage": {"0x1": "0x6", "0x2": "0x1", "0x3": "0x0", "0x4": "0x1"}},
            "0xb": {"balance": "0x1"},
            "0xc": {"storage": {"0x1": "0x1"}},
        },
    }
    assert count_new_slots(trace) == 3
