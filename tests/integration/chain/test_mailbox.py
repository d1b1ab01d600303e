"""A node meets its task mailbox: it is there, it hashes as this release signs, and it tells its tasks."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from support.chain.mailbox_tasks import create_task
from support.chain.transported_tables import SET, keys, operator
from support.servers.faulty_endpoint import faulty_endpoint

from aggregator.sources.tasks import TaskResultSender
from hourglass.avs.direct.mailbox import TaskTerms
from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.certification import signers_of
from hourglass.certificate.digests import task_message_hash
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.anvil.installation import find_anvil
from hourglass.chain.calls import CallContract, SubmitTaskResult
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.encoding.submitted_certificate import decode_verified_certificate
from hourglass.chain.port import Block
from hourglass.chain.tasks.mailbox import EvmTaskMailbox, open_mailbox
from hourglass.chain.tasks.open_tasks import TaskCreated, TaskIndex, TaskVerified
from hourglass.chain.tasks.values import TaskHash, TaskStatus
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError, RevertedError
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import OperatorRegistration, deploy_local
from hourglass.localnet.task_mailbox import deploy_mailbox
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, BlockNumber, ChainTime

pytestmark = pytest.mark.processes


KEYS = keys(2)


@pytest.fixture
async def anvil() -> AsyncIterator[Anvil]:
    async with Anvil.start() as started:
        yield started


async def opened(anvil: Anvil, terms: TaskTerms) -> tuple[ChainConfig, str]:
    people = [OperatorRegistration(operator(n), KEYS[n], {1: (100,)}) for n in KEYS]
    deployment = await deploy_local(anvil, people, [anvil.accounts[1].address])
    mailbox = await deploy_mailbox(anvil, deployment, {SET: terms})
    settings = {
        "rpc_url": anvil.rpc_url,
        "chain_id": anvil.chain_id,
        "state_machine": str(deployment.state_machine),
        "task_mailbox": str(mailbox),
    }
    return ChainConfig.model_validate(settings), str(mailbox)


async def test_tasks_are_read_as_they_were_created_and_expire_by_the_clock(anvil: Anvil) -> None:
    config, address = await opened(anvil, TaskTerms(sla_s=60))
    async with EvmChain.connect(config) as chain:
        mailbox = await open_mailbox(chain, config)
        assert mailbox is not None
        assert str(mailbox.address) == address
        sender = TransactionSender(chain, anvil.accounts[0])
        first = await create_task(sender, mailbox, SET, b"first", operator(9))
        second = await create_task(sender, mailbox, SET, b"second")
        view = await mailbox.task(first)
        assert view is not None
        assert (view.status, view.payload, view.threshold) == (TaskStatus.CREATED, b"first", 6_667)
        assert view.operator_set == SET
        assert view.deadline == view.created_at + 60
        assert await mailbox.task(TaskHash(b"\x01" * 32)) is None
        head = await mailbox.head()
        logged = await mailbox.events(await mailbox.start_block(), head.number)
        assert isinstance(logged[0].event, TaskCreated)
        assert logged[0].event.refund_collector == operator(9)
        book = TaskIndex()
        for entry in logged:
            book.add(entry.block, entry.event)
            (same,) = [
                e for e in await mailbox.events_in_block(await block(mailbox, entry.block)) if e == entry
            ]
            assert same.block_hash == entry.block_hash
        assert [task.task_hash for task in book.open_tasks(head.timestamp)] == [first, second]
        await anvil.increase_time(61)
        await anvil.request("evm_mine")
        view = await mailbox.task(first)
        assert view is not None
        assert view.status is TaskStatus.EXPIRED
        assert book.open_tasks(ChainTime(view.as_of)) == ()


async def block(mailbox: EvmTaskMailbox, number: BlockNumber) -> Block:
    found = await mailbox.block(number)
    assert found is not None
    return found


async def test_only_tasks_of_the_last_seven_days_are_looked_for(anvil: Anvil) -> None:
    config, _ = await opened(anvil, TaskTerms())
    async with EvmChain.connect(config) as chain:
        mailbox = await open_mailbox(chain, config)
        assert mailbox is not None
        assert await mailbox.start_block() == 0
        before = await mailbox.head()
        await anvil.increase_time(8 * 24 * 3_600)
        await anvil.request("evm_mine")
        assert await mailbox.start_block() == before.number + 1


async def test_tasks_are_found_through_a_node_that_has_let_go_of_old_blocks(anvil: Anvil) -> None:
    config, _ = await opened(anvil, TaskTerms())
    await anvil.request("anvil_mine", hex(320), hex(2 * 3_600))
    async with (
        faulty_endpoint(anvil.rpc_url) as node,
        EvmChain.connect(config.model_copy(update={"rpc_url": node.url})) as chain,
    ):
        mailbox = await open_mailbox(chain, config)
        assert mailbox is not None
        head = await mailbox.head()
        node.oldest_block = head.number - 150
        first = await mailbox.start_block()
        before, after = await block(mailbox, BlockNumber(first - 1)), await block(mailbox, first)
        assert before.timestamp < head.timestamp - 7 * 24 * 3_600 <= after.timestamp


async def test_mailbox_revert_maps_to_its_reason(anvil: Anvil) -> None:
    config, _ = await opened(anvil, TaskTerms())
    async with EvmChain.connect(config) as chain:
        mailbox = await open_mailbox(chain, config)
        assert mailbox is not None
        data = load_contract("TaskMailbox").encode_call("submitResult", b"\x01" * 32, b"", b"")
        with pytest.raises(RevertedError) as refused:
            await TransactionSender(chain, anvil.accounts[0]).send(CallContract(mailbox.address, data))
        assert (refused.value.error_name, refused.value.reason) == ("InvalidTaskStatus", Reason.TASK_UNKNOWN)


async def test_another_contract_is_no_mailbox(anvil: Anvil) -> None:
    config, _ = await opened(anvil, TaskTerms())
    async with EvmChain.connect(config) as chain:
        for wrong in (config.state_machine, str(operator(5))):
            with pytest.raises(ChainError) as refused:
                await open_mailbox(chain, config.model_copy(update={"task_mailbox": wrong}))
            assert refused.value.reason is Reason.CONTRACT_MISSING
        assert await open_mailbox(chain, config.model_copy(update={"task_mailbox": None})) is None


async def test_a_mailbox_of_an_earlier_release_is_rejected(
    anvil: Anvil, monkeypatch: pytest.MonkeyPatch
) -> None:
    """EigenLayer's v1.8.0-testnet-final has no `getMessageHash`."""
    config, _ = await opened(anvil, TaskTerms())
    async with EvmChain.connect(config) as chain:
        view = chain.view

        async def as_before(contract: Contract, to: Address, function: str, *rest: Any) -> Any:
            if function == "getMessageHash":
                raise RevertedError(Reason.CALL_REFUSED, "unknown", "")
            return await view(contract, to, function, *rest)

        monkeypatch.setattr(chain, "view", as_before)
        with pytest.raises(ChainError) as refused:
            await open_mailbox(chain, config)
        assert refused.value.reason is Reason.MAILBOX_UNSUITED


@pytest.fixture
async def capped(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> AsyncIterator[Anvil]:
    """A chain that bounds a transaction's gas, as public ones do (EIP-7825)."""
    script = tmp_path / "anvil"
    script.write_text(f'#!/bin/sh\nexec {find_anvil()} --enable-tx-gas-limit "$@"\n', "utf-8")
    script.chmod(0o755)
    monkeypatch.setenv("HOURGLASS_ANVIL", str(script))
    async with Anvil.start() as started:
        yield started


async def test_a_result_is_taken_however_many_operators_are_absent(capped: Anvil) -> None:
    """Of 45 operators one has 95.7 % of the stake, and signs alone."""
    anvil = capped
    secrets, backend = keys(45), default_backend()
    people = [
        OperatorRegistration(operator(n), secrets[n], {1: (100_000 if n == 0 else 102,)}) for n in secrets
    ]
    deployment = await deploy_local(anvil, people, [anvil.accounts[1].address])
    address = await deploy_mailbox(anvil, deployment, {SET: TaskTerms(sla_s=600)})
    config = ChainConfig(
        rpc_url=anvil.rpc_url,
        chain_id=anvil.chain_id,
        state_machine=str(deployment.state_machine),
        task_mailbox=str(address),
    )
    async with EvmChain.connect(config) as chain:
        mailbox = await open_mailbox(chain, config)
        assert mailbox is not None
        sender = TransactionSender(chain, anvil.accounts[0])
        used = []
        for payload in (b"first", b"second"):
            task_hash = await create_task(sender, mailbox, SET, payload)
            await anvil.increase_time(1)
            await anvil.mine()
            task = await mailbox.task(task_hash)
            assert task is not None
            table = await chain.operator_table(SET, task.reference_timestamp)
            assert isinstance(table, OperatorTable)
            about = task_message_hash(task_hash, b"result")
            signed = {operator(0): sign(secrets[0], table.digest(about), backend)}
            call = SubmitTaskResult(
                mailbox.address, task_hash, b"result", certify(table, about, signed, backend)
            )
            if not used:
                with pytest.raises(ChainError) as refused:
                    await sender.send(call)
                assert refused.value.reason is Reason.TOO_MUCH_GAS
            receipt = await TaskResultSender(mailbox, sender.send).send(call)
            used.append(receipt.gas_used)
            task = await mailbox.task(task_hash)
            assert task is not None
            assert (task.status, task.result) == (TaskStatus.VERIFIED, b"result")
            (verified,) = (
                logged.event
                for logged in await mailbox.events(receipt.block, receipt.block)
                if isinstance(logged.event, TaskVerified)
            )
            certificate = decode_verified_certificate(verified.certificate, about, table, backend)
            assert certificate is not None
            assert signers_of(certificate, table) == {operator(0)}
        assert max(used) < 7_500_000, used
