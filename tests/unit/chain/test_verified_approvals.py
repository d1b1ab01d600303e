"""Normalizing, verifying and selecting approvals."""

import asyncio

import pytest

from hourglass import approved_by, contract_approval
from hourglass.certificate.ecdsa import address_of, sign_digest
from hourglass.chain.executions.approvals import (
    MAX_CHECKS_PER_ACCOUNT,
    RECOVERIES_PER_STEP,
    verified_approvals,
)
from hourglass.workflow.conditions.approval_encoding import CURVE_ORDER, normalize_signature
from hourglass.workflow.conditions.trigger_rules import build_trigger_data
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address, Digest

SECRET, DIGEST = b"\x31" * 32, Digest(b"\x01" * 32)
TEAM, BOARD, UNLISTED = (Address(bytes([number]) * 20) for number in (1, 2, 3))


@pytest.mark.parametrize("parity", [0, 1])
def test_every_form_of_a_signature_is_normalized(parity: int) -> None:
    signatures = (sign_digest(SECRET, Digest(bytes([number]) * 32)) for number in range(1, 99))
    standard = next(signature for signature in signatures if signature[-1] == 27 + parity)
    r, s = standard[:32], int.from_bytes(standard[32:64], "big")
    compact = r + (parity << 255 | s).to_bytes(32, "big")
    high_s = r + (CURVE_ORDER - s).to_bytes(32, "big") + bytes([28 - parity])
    for form in (standard, standard[:-1] + bytes([parity]), compact, high_s):
        assert normalize_signature(form) == standard
    for other in (b"", standard[:-1] + b"\x02", b"\xff" * 64 + b"\x1b", contract_approval(TEAM, standard)):
        assert normalize_signature(other) == other


async def test_invalid_approvals_for_one_account_cost_bounded_calls_and_block_no_other() -> None:
    called: list[Address] = []

    async def check(_digest: Digest, account: Address, signature: bytes) -> bool:
        called.append(account)
        return signature == b"yes"

    junk = [contract_approval(TEAM, bytes([number])) for number in range(100)]
    board = contract_approval(BOARD, b"yes")
    given = [*junk, contract_approval(UNLISTED, b"yes"), b"noise", board, board]
    assert await verified_approvals(given, DIGEST, {TEAM, BOARD}, check) == {board: BOARD}
    assert called == [TEAM] * MAX_CHECKS_PER_ACCOUNT + [BOARD]


@pytest.mark.parametrize(("required", "contracts"), [(1, []), (2, [BOARD]), (3, [TEAM, BOARD])])
def test_a_trigger_includes_only_the_contracts_that_it_needs(required: int, contracts: list[Address]) -> None:
    valid = {
        contract_approval(TEAM, bytes(500)): TEAM,
        contract_approval(BOARD): BOARD,
        sign_digest(SECRET, DIGEST): address_of(SECRET),
    }
    condition = approved_by(*valid.values(), required=required)
    (chosen,) = abi.decode(
        ["bytes[]"], build_trigger_data(condition, None, tuple(valid), lambda _: None, valid.get)
    )
    assert [valid[approval] for approval in chosen] == [*contracts, address_of(SECRET)]


@pytest.mark.parametrize(("listed", "recoveries"), [((), 0), ((TEAM,), 100)])
async def test_long_list_of_signatures_lets_other_tasks_run(
    monkeypatch: pytest.MonkeyPatch, listed: tuple[Address, ...], recoveries: int
) -> None:
    recovered: list[bytes] = []
    monkeypatch.setattr(
        "hourglass.chain.executions.approvals.recover_signer", lambda _, each: recovered.append(each)
    )

    async def check(*_: object) -> bool:
        raise AssertionError

    signatures = [sign_digest(SECRET, Digest(bytes([number]) * 32)) for number in range(100)]
    verifying = asyncio.create_task(verified_approvals(signatures, DIGEST, listed, check))
    while not verifying.done():
        before = len(recovered)
        await asyncio.sleep(0)
        assert len(recovered) - before <= RECOVERIES_PER_STEP
    assert (await verifying, len(recovered)) == ({}, recoveries)
