"""The gas that a transaction with results must allow."""

import pytest

from hourglass.chain.calls import SubmitPhaseResult
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.transactions.batches import build_batch, standalone_gas

LEAST, BYTE = 21_000, 64
"""Of a transaction, and for each byte of its calldata (EIP-7976)."""


class Call(SubmitPhaseResult):
    """Which one it is does not matter here."""

    def __init__(self) -> None:
        pass


@pytest.mark.parametrize("length", [100, 12_500, 17_000])
def test_a_long_result_that_does_little_is_given_the_gas_that_its_bytes_need(length: int) -> None:
    assert standalone_gas(bytes(length), 300_000) >= max(300_000, LEAST + BYTE * length)


def test_results_share_a_transaction_as_long_as_their_bytes_fit() -> None:
    data = [bytes(17_000)] * 16
    batch = build_batch([Call() for _ in data], data, [250_000] * len(data))
    assert batch is not None
    assert 2 <= len(batch.calls) < len(data)
    assert LEAST + BYTE * 17_000 * len(batch.calls) <= batch.gas <= GAS_CAP
