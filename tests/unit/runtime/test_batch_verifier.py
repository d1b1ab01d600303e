"""Certificates that are ready together share a check, and a bad signer costs only its own phase another one."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
from support import samples

from hourglass.bls.signatures import sign
from hourglass.certificate.certification import (
    AnyCertificate,
    BadSignatures,
    certify_batch,
    verify_certificate_for_curve,
)
from hourglass.certificate.ticks import verify_ticks_across_scopes
from hourglass.runtime import batch_verifier as shared_pairings
from hourglass.runtime.batch_verifier import BatchVerifier
from hourglass.workflow.identifiers import MessageHash


@pytest.fixture
def sizes(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """How many certificates each check had."""
    found: list[int] = []

    def counted(signed: Sequence[Any], *rest: Any) -> Any:
        found.append(len(signed))
        return certify_batch(signed, *rest)

    monkeypatch.setattr(shared_pairings, "certify_batch", counted)
    return found


async def certified(
    checks: BatchVerifier, number: int, signers: Sequence[int] = range(5), liar: int | None = None
) -> AnyCertificate | BadSignatures:
    """Of phase `number`. The liar has signed something else."""
    about = MessageHash(bytes([number]) * 32)
    digest = samples.TABLE.digest(about)
    signatures = {
        samples.OPERATORS[who]: sign(samples.KEYS[who], b"else" if who == liar else digest, samples.BACKEND)
        for who in signers
    }
    return await checks.certify(samples.TABLE, about, signatures, samples.BACKEND)


async def test_concurrent_signatures_are_verified_in_one_batch(sizes: list[int]) -> None:
    checks = BatchVerifier()
    # Two have other signers, so their keys differ.
    made = await asyncio.gather(*(certified(checks, n, range(5 - n // 3)) for n in range(5)))
    assert sizes == [5]
    for number, certificate in enumerate(made):
        assert not isinstance(certificate, BadSignatures)
        assert certificate.message_hash == bytes([number]) * 32
        assert verify_certificate_for_curve(certificate, samples.TABLE, samples.BACKEND)


async def test_a_byzantine_node_is_named_and_the_other_phases_have_their_certificates(
    sizes: list[int],
) -> None:
    checks = BatchVerifier()
    honest, spoilt = await asyncio.gather(certified(checks, 1), certified(checks, 2, liar=3))
    assert not isinstance(honest, BadSignatures)
    assert verify_certificate_for_curve(honest, samples.TABLE, samples.BACKEND)
    assert spoilt == BadSignatures((samples.OPERATORS[3],))
    assert sizes == [2]


async def test_a_session_that_closes_meanwhile_takes_nothing_from_others(sizes: list[int]) -> None:
    checks = BatchVerifier()
    closed, open_ = (asyncio.create_task(certified(checks, number)) for number in (1, 2))
    await asyncio.sleep(0)
    closed.cancel()
    assert not isinstance(await open_, BadSignatures)
    assert not isinstance(await certified(checks, 3), BadSignatures)
    assert sizes == [2, 1]


async def test_ticks_share_a_check_and_a_forged_one_fails_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes = []

    def counted(ticks: Sequence[Any], *rest: Any) -> bool:
        sizes.append(len(ticks))
        return verify_ticks_across_scopes(ticks, *rest)

    monkeypatch.setattr(shared_pairings, "verify_ticks_across_scopes", counted)
    checks = BatchVerifier()
    one, two = samples.streamed_tick(1, 7), samples.streamed_tick(2, 7, signers=range(4))
    elsewhere = replace(samples.SCOPE, slot=samples.OBSERVATION_SLOT._replace(phase_index=1))

    async def are_signed(*asked: Any) -> list[bool]:
        return await asyncio.gather(
            *(checks.verify_tick_signatures([tick], scope, samples.BACKEND) for tick, scope in asked)
        )

    assert await are_signed((one, samples.SCOPE), (two, samples.SCOPE)) == [True, True]
    assert await are_signed((one, samples.SCOPE), (one, elsewhere)) == [True, False]
    swapped = replace(one, signature=two.signature), replace(two, signature=one.signature)
    assert await are_signed(*((tick, samples.SCOPE) for tick in swapped)) == [False, False]
    assert sizes == [2, 2, 2]
