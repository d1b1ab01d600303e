"""The in-memory forwarder accepts and rejects the same ticks as the keeper template's `StreamForwarder`."""

from dataclasses import dataclass, replace

import pytest
from integration import test_shipped_settings as shipped
from support.chain.forwarders import prove_tick
from support.chain.shared_chain import evm

from hourglass import Call
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.port import Block
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.extensions.delivery.contracts import feed_events
from hourglass.extensions.delivery.contracts.reimbursement import Offer
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call
from hourglass.extensions.services.facts import Receiver
from hourglass.extensions.services.receivers import probe_idle_tick
from hourglass.extensions.services.recent_logs import RecentLogs
from hourglass.extensions.services.sources import Window
from hourglass.operations.project.templates import write_project
from hourglass.project.contract_addresses import read_addresses
from hourglass.testing.chain_under_test import MAIN_SET_ID, THIRD_PARTY
from hourglass.testing.fakes.chain.calls import CallExecutor
from hourglass.testing.fakes.chain.forwarder_rules import build_forwarder, read_forwarder
from hourglass.testing.fakes.chain.rules import ContractState, StateMachineSettings, revert_error
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.actions import Action, encode_action

service = shipped.service
PERFORM, GAS_LIMIT, AMPLE_GAS = keccak(b"performUpkeep(bytes)")[:4], 300_000, 2_000_000
VIEWS = ("actedInBlock", "latestRound", "maxAge", *feed_events.VIEWS)
VERIFIER_ERRORS = {"OtherStream", "TooLittleStake", "DefinitionNotTrusted"}
"""The errors for which the fake has only a name."""


class Auctions:
    """The template's target, which reverts without a reason unless its argument is a list."""

    def transact(self, _state, data, *_):
        if not any(abi.decode(["bytes"], data[4:])):
            raise revert_error("unknown")
        return {}


@dataclass
class Comparison:
    """The contract and its fake, which receive the same ticks."""

    service: shipped.Service
    home: StateMachineSettings
    state: ContractState
    address: Address

    def perform(self, ids: list[int] | None = (), padding: int = 0) -> Call:
        argument = b"" if ids is None else abi.encode(["uint256[]"], [ids]) + bytes(padding)
        return Call(self.service.named["Target"], PERFORM + abi.encode(["bytes"], [argument]))

    async def observe(self) -> tuple[Action, int]:
        """Return a valid action for the head and a valid time, and mine the block after it."""
        await self.service.world.advance(1)
        head = await self.service.world.chain.head()
        await self.service.world.advance(1)
        return Action((self.perform(),), self.address, head.number, head.hash, GAS_LIMIT), head.timestamp

    def prove(self, value: Action | bytes, time: int, definition: bytes = b"", **options) -> StreamProof:
        forwarder, (table,) = self.state.forwarders[self.address], self.state.tables[MAIN_SET_ID]
        encoded, (trusted,) = (
            encode_action(value) if isinstance(value, Action) else value,
            forwarder.definitions,
        )
        return prove_tick(forwarder.source, table, definition or trusted, time, encoded, **options)

    async def _execute_fake(self, call: CallContract, block: Block, gas: int) -> CallExecutor:
        numbers = range(max(0, block.number - 12), block.number)
        hashes = {number: (await self.service.world.chain.block(number)).hash for number in numbers}
        executor = CallExecutor(self.home, self.state, block, THIRD_PARTY.address, gas, block_hash=hashes.get)
        executor.perform(call)
        return executor

    async def simulate(self, proof: StreamProof, gas: int = AMPLE_GAS) -> str | None:
        """Check that both respond alike at the head, and return the error's name."""
        chain, call = evm(self.service.world), build_update_call(self.address, proof)
        request = {"to": str(call.to), "data": "0x" + call.data.hex(), "gas": hex(gas)}
        try:
            await self.service.anvil.rpc.request("eth_call", request, "latest")
        except RpcRefusedError as refusal:
            real = chain._calls.translate_error("eth_call", refusal)
            with pytest.raises(RevertedError) as fake:
                await self._execute_fake(call, await chain.head(), gas)
            assert (fake.value.error_name, fake.value.reason) == (real.error_name, real.reason)
            assert fake.value.data == real.data or real.error_name in VERIFIER_ERRORS
            return real.error_name
        await self._execute_fake(call, await chain.head(), gas)
        return None

    async def send(self, proof: StreamProof) -> None:
        """Send a valid tick to both, and compare their events and views."""
        chain, call = self.service.world.chain, build_update_call(self.address, proof)
        receipt = await self.service.world.send(call)
        executor = await self._execute_fake(call, await chain.block(receipt.block), AMPLE_GAS)
        self.state = executor.state
        logs = [log for log in await chain.transaction_logs(receipt.tx_hash) if log.emitter == self.address]
        assert [(log.topics, log.data) for log in logs] == [(log.topics, log.data) for log in executor.events]
        for data in map(load_contract("StreamForwarder").encode_call, VIEWS):
            fake = read_forwarder(self.address, self.state.forwarders[self.address], data)
            assert fake == await chain.call_latest(self.address, data)


async def deploy_both(service: shipped.Service) -> Comparison:
    write_project(service.folder, "keeper")
    for line in ("deploy contracts", "workflow register workflow.py"):
        await service.command(line)
    service.named = read_addresses(service.folder, service.anvil.chain_id)
    world, address, target = service.world, service.named["Forwarder"], service.named["Target"]
    home = StateMachineSettings(
        world.chain.chain_id, world.chain.state_machine, world.avs, world.admin.address
    )
    (deployed_in,) = await evm(world).view(load_contract("StreamForwarder"), address, "actedInBlock")
    forwarder = build_forwarder(home, home.admin, (await service.workflow()).definition, 0, deployed_in)
    state = ContractState(
        *((), frozenset(), frozenset(), frozenset()),
        tables={MAIN_SET_ID: (await service.table(),)},
        forwarders={address: replace(forwarder, allowed=((target, PERFORM),))},
        models={target: Auctions()},
    )
    return Comparison(service, home, state, address)


async def test_the_fake_and_the_contract_respond_alike_to_valid_and_invalid_ticks(service) -> None:
    both = await deploy_both(service)
    action, time = await both.observe()
    valid, head, prove = encode_action(action), await service.world.chain.head(), both.prove
    unlisted, failing = Call(service.named["Target"], keccak(b"open(uint256)")[:4]), both.perform(None)
    max_age_s = both.state.forwarders[both.address].max_age_s

    def changed(**changes) -> StreamProof:
        return prove(replace(action, **changes), time)

    cases = [
        (None, changed()),
        (None, changed(calls=(both.perform(padding=1_936), both.perform()))),
        (None, changed(calls=(replace(both.perform(), chain_id=both.home.chain_id),))),
        (None, prove(valid, head.timestamp + 60)),
        ("NotCalls", prove(b"", time)),
        ("NotCalls", prove(b"", head.timestamp - max_age_s - 1)),
        ("DefinitionNotTrusted", prove(b"", time, definition=b"\1" * 32)),
        ("TooLittleStake", prove(b"", time, signers=slice(1))),
        ("NotCalls", prove(valid[:72], time)),
        ("NotCalls", prove(valid[:-1], time)),
        ("NotCalls", prove(valid + b"\0", time)),
        ("NotCalls", prove(valid.ljust(2_561, b"\0"), time)),
        ("OtherForwarder", changed(forwarder=THIRD_PARTY.address)),
        ("AlreadyActed", changed(block=1)),
        ("ObservedOtherBlock", changed(block_hash=head.hash)),
        ("ObservedOtherBlock", changed(block=head.number, block_hash=head.hash)),
        ("CallExpired", prove(valid, head.timestamp - max_age_s - 1)),
        ("TooEarly", prove(valid, head.timestamp + 61)),
        ("DefinitionNotTrusted", prove(valid, time, definition=b"\1" * 32)),
        ("OtherStream", replace(changed(gas_limit=1), certificate=changed().certificate)),
        ("TooLittleStake", prove(valid, time, signers=slice(1))),
        ("CallsForOtherChain", changed(calls=(replace(both.perform(), chain_id=8453),))),
        ("CallNotAllowed", changed(calls=(both.perform(), unlisted))),
        ("CallNotAllowed", changed(calls=(replace(both.perform(), to=both.address),))),
        ("CallReverted", changed(calls=(failing, unlisted))),
        ("TooLittleGas", changed(gas_limit=AMPLE_GAS)),
    ]
    assert [await both.simulate(proof) for _, proof in cases] == [error for error, _ in cases]

    window = await Window.open(RecentLogs(service.world.chain), 0)
    receiver, accounts = Receiver(both.home.chain_id, both.address, 0), (both.home.admin, THIRD_PARTY.address)
    good, bad = [
        await probe_idle_tick(window, receiver, proof.encode(), *accounts, Offer("no deposit"))
        for proof in (prove(b"", time), prove(b"", time, signers=slice(1)))
    ]
    assert (good, "TooLittleStake" in bad.detail) == (None, True)

    await both.send(changed())
    acted = await service.world.chain.head()
    await service.world.advance(1)
    assert await both.simulate(changed()) == "AlreadyActed"
    assert await both.simulate(changed(block=head.number, block_hash=head.hash)) == "AlreadyActed"
    await both.send(changed(block=acted.number, block_hash=acted.hash))

    await service.world.advance(max_age_s)
    action, time = await both.observe()
    oldest = (await service.world.chain.head()).timestamp - max_age_s
    assert await both.simulate(prove(action, oldest)) is None
    await service.anvil.rpc.request("anvil_setCode", str(service.named["Target"]), "0x")
    both.state = replace(both.state, models={})
    assert await both.simulate(changed()) == "TargetWithoutCode"
