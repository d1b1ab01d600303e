"""The in-memory verifier of a destination chain gives the real contract's verdicts and views."""

from dataclasses import replace

import pytest
from support.chain.handover_chains import OPERATORS
from support.chain.own_verifiers import LIFETIME_S, REPORTS, Verifier, build_table, certify_by

from hourglass.chain.calls import CallContract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.chain.tables.own import encode_snapshot
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.localnet.anvil import Anvil
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.own_verifier import deploy_on_destination
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER
from hourglass.workflow.identifiers import ZERO_ADDRESS, CurveType, OperatorSetId

pytestmark = pytest.mark.processes

SET = OperatorSetId(LOCAL_AVS, 1)
OTHER_SET = OperatorSetId(LOCAL_AVS, 2)
SECRETS = [account.secret for account in OPERATORS]
FOUNDERS = SECRETS[:3]
TERMS = REPORTS, 6_666, 20


class BothVerifiers:
    def __init__(self, real, start):
        anvil = real.anvil
        self.real = real
        self.owner = anvil.accounts[0]
        home = StateMachineSettings(anvil.chain_id, ZERO_ADDRESS, LOCAL_AVS, self.owner.address)
        self.ledger = Ledger(home, (), genesis_time=start)
        deploy_on_destination(self.ledger, anvil.chain_id + 1, 10**18)

    async def send(self, function, *arguments):
        """Return the name of the error on which both agree, or None after both have accepted the call."""
        data = self.real.contract.encode_call(function, *arguments)
        call = {"from": str(self.owner.address), "to": str(self.real.address), "data": "0x" + data.hex()}
        real_error = fake_error = None
        try:
            await self.real.anvil.rpc.request("eth_call", call, "latest")
        except RpcRefusedError as error:
            # The verifier's ABI lacks this error, which a library raises by its selector.
            is_padded = error.data == keccak(b"PaddedProof()")[:4]
            real_error = "PaddedProof" if is_padded else self.real.contract.decode_error(error.data)[0]
        try:
            self.ledger.simulate(
                CallContract(OWN_VERIFIER, data), self.owner.address, self.ledger.latest_block
            )
        except RevertedError as error:
            fake_error = error.error_name
        assert fake_error == real_error
        if real_error is None:
            await self.real.send(function, *arguments)
            receipt = self.ledger.receipt(self.ledger.send(CallContract(OWN_VERIFIER, data), self.owner))
            assert bool(receipt.credited_wei) == (function == "handOver")
        return real_error

    async def read(self, function, *arguments):
        """Return the first two values on which both agree, or the error. The third of `snapshotOf` is a block."""
        contract = self.real.contract
        data = contract.encode_call(function, *arguments)
        values = slice(2 if function == "snapshotOf" else None)
        outcomes = []
        for reading in (self.real.call(data), MemoryChain(self.ledger).call_latest(OWN_VERIFIER, data)):
            try:
                outcomes.append(contract.decode_result(function, await reading)[values])
            except (RpcRefusedError, RevertedError) as error:
                outcomes.append(contract.decode_error(error.data)[0])
        assert outcomes[0] == outcomes[1]
        return outcomes[0]

    async def certify(self, signers, snapshot, secrets, reports=REPORTS):
        arguments = signers.operator_set, reports, signers.reference_timestamp, snapshot
        return certify_by(signers, await self.real.read("handoverHash", *arguments), secrets)

    async def hand_over(self, signers, snapshot, secrets):
        certificate = await self.certify(signers, snapshot, secrets)
        return await self.send("handOver", SET, snapshot, certificate.encode())


async def test_the_fake_accepts_and_rejects_the_same_handovers_as_the_contract():
    async with Anvil.start() as anvil:
        real = await Verifier.deploy_own(anvil, CurveType.BN254, source=OWN_VERIFIER)
        now = await anvil.block_timestamp()
        both = BothVerifiers(real, now)

        def table(age_s, secrets=FOUNDERS, operator_set=SET):
            return build_table(operator_set, now - age_s, dict.fromkeys(secrets, 10), None)

        first = table(900)
        second = table(800, SECRETS)
        seed = encode_snapshot(first)
        snapshot = encode_snapshot(second)
        assert await both.hand_over(first, snapshot, FOUNDERS) == "OtherHandover"
        assert await both.send("refresh", SET) == "WrongChain"
        assert await both.send("reset", SET, seed, (REPORTS, 6_666, 0)) == "NoMinimumStake"
        assert await both.send("reset", SET, seed, (REPORTS, 6_665, 1)) == "HandoverThresholdOutOfRange"
        assert (
            await both.send("reset", SET, encode_snapshot(table(LIFETIME_S + 60)), TERMS)
            == "CertificateStale"
        )
        for operator_set in (SET, OTHER_SET):
            assert await both.send("reset", operator_set, seed, TERMS) is None
        assert await both.read("handoverTerms", SET.key) == TERMS

        valid = await both.certify(first, snapshot, FOUNDERS[:2])
        lonely = await both.certify(first, snapshot, FOUNDERS[:1])
        witness = valid.non_signer_witnesses[0]
        lighter = replace(witness, operator_info=replace(witness.operator_info, weights=(0,)))
        for certificate, error in (
            (lonely, "ThresholdNotMet"),
            (replace(lonely, non_signer_witnesses=()), "VerificationFailed"),
            (
                replace(lonely, non_signer_witnesses=lonely.non_signer_witnesses[::-1]),
                "NonSignerIndicesNotSorted",
            ),
            (replace(valid, signature=lonely.signature), "VerificationFailed"),
            (replace(valid, non_signer_witnesses=(lighter,)), "VerificationFailed"),
            (
                replace(valid, non_signer_witnesses=(replace(witness, operator_index=3),)),
                "InvalidOperatorIndex",
            ),
            (await both.certify(first, snapshot, FOUNDERS, reports=OWN_VERIFIER), "OtherHandover"),
            (await both.certify(first, encode_snapshot(table(800)), FOUNDERS), "OtherHandover"),
        ):
            assert await both.send("handOver", SET, snapshot, certificate.encode()) == error
        assert await both.send("handOver", SET, snapshot, valid.encode() + bytes(32)) == "PaddedProof"
        assert await both.send("handOver", OTHER_SET, snapshot, valid.encode()) == "OtherHandover"
        for signed, error in (
            (snapshot + b"\0", "MalformedSnapshot"),
            (encode_snapshot(table(800, FOUNDERS[:1])), "RequiredStakeNotMet"),
            (encode_snapshot(table(900, SECRETS)), "TableUpdateStale"),
            (encode_snapshot(table(-3_600)), "TableInFuture"),
        ):
            assert await both.hand_over(first, signed, FOUNDERS) == error

        assert await both.send("handOver", SET, snapshot, valid.encode()) is None
        assert await both.send("handOver", SET, snapshot, valid.encode()) == "OtherHandover"
        third = table(700)
        assert await both.hand_over(first, encode_snapshot(third), FOUNDERS) == "OtherHandover"
        assert await both.hand_over(second, encode_snapshot(third), SECRETS[:3]) == "ThresholdNotMet"
        assert await both.hand_over(second, encode_snapshot(third), SECRETS[1:]) is None
        assert await both.read("latestReferenceTimestamp", SET) == (now - 700,)
        assert await both.read("snapshotOf", SET, now - 800) == (snapshot, now - 900)

        assert await both.send("reset", SET, seed, TERMS) is None
        assert await both.read("snapshotOf", SET, now - 800) == "ReferenceTimestampDoesNotExist"
        assert await both.read("snapshotOf", SET, now - 900) == (seed, 0)
        await anvil.mine_at(now + LIFETIME_S - 850)
        both.ledger.advance(LIFETIME_S - 850)
        assert await both.send("handOver", SET, snapshot, valid.encode()) == "CertificateStale"
