"""`hourglass bench peers`: both ways lead to one certificate, and the contract takes it."""

import json

import pytest
from support.chain.verifier import NO_CERTIFICATE, Verifier
from support.commands import run

from hourglass.bls.signatures import default_backend
from hourglass.chain.encoding.codec import load_contract
from hourglass.devtools.bench.certify import generate_operators
from hourglass.devtools.bench.peers import (
    VERIFIER,
    attest_new_task,
    certify_like_upstream,
    certify_with_session,
    deploy_contracts,
)


@pytest.mark.processes
async def test_the_verifier_takes_the_certificate_of_either_way() -> None:
    members = generate_operators(default_backend(), 5)
    async with deploy_contracts() as contracts:
        answered = attest_new_task(members, contracts)
        ours, stock = certify_with_session(answered), await certify_like_upstream(answered, contracts)
        verifier = Verifier(
            contracts.anvil, str(contracts.addresses[VERIFIER]), load_contract(VERIFIER), NO_CERTIFICATE
        )
        for certificate in (ours, stock):
            assert await verifier.verify(certificate.encode(), members.table) == members.table.total_weights


@pytest.mark.processes
def test_the_command_prints_a_row_for_each_set_size(tmp_path) -> None:
    finished = run("bench", "peers", "--operators", "2,5", "--runs", "1", "-o", "json", cwd=tmp_path)
    assert finished.returncode == 0, finished.stderr
    assert [row["operators"] for row in json.loads(finished.stdout)] == [2, 5]
