"""The JSON-RPC client for a TaskMailbox. It uses the same endpoint as the state machine's client."""

from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.digests import task_message_hash
from hourglass.chain.block_time import bisect_blocks
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.deployed_contract import FollowedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.encoding.decoding import DECODING_ERRORS, Json, log_position
from hourglass.chain.endpoints.shared_reads import CoalescedReads, gather_or_cancel
from hourglass.chain.port import Block
from hourglass.chain.tasks.open_tasks import TaskCreated, TaskEvent, TaskVerified
from hourglass.chain.tasks.port import CacheNonSigners, LoggedTaskEvent
from hourglass.chain.tasks.values import MAX_TASK_SLA_S, TaskHash, TaskStatus, TaskView
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.encoding.abi import decode_leniently
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BasisPoints,
    BlockNumber,
    ChainId,
    ChainTime,
    CurveType,
    OperatorSetId,
    ReferenceTimestamp,
)

PROBE = (b"\x0f" * WORD_BYTES, b"which form of the message hash is it?")
"""A dummy task hash and result, used to detect how the mailbox computes message hashes."""
VERIFIER = "OperatorTable"
"""Name of the bundled ABI that is compatible with EigenLayer's BN254 certificate verifier."""
NO_CONSENSUS = 0
"""The value of the mailbox's `ConsensusType.NONE`."""


@dataclass(slots=True)
class EvmTaskMailbox(FollowedContract[LoggedTaskEvent]):
    """Implements `port.TaskMailbox` for a deployed TaskMailbox contract."""

    contract: Contract = field(default_factory=partial(load_contract, "TaskMailbox"))
    _head_reads: CoalescedReads[Address, Block] = field(
        default_factory=partial(CoalescedReads, requires_fresh=True)
    )

    @property
    def chain_id(self) -> ChainId:
        """The ID of the mailbox's chain."""
        return self.chain.chain_id

    async def head(self) -> Block:
        """Return the head block."""
        return await self.chain.head()

    async def block(self, number: BlockNumber) -> Block | None:
        """Return the block with this number, or None if the endpoint does not have it."""
        return await self.chain.block(number)

    async def start_block(self) -> BlockNumber:
        """Return the first block of the last seven days. Tasks created before it have expired."""
        head = await self.head()
        oldest = head.timestamp - MAX_TASK_SLA_S

        async def is_older(number: int) -> bool:
            block = await self.block(BlockNumber(number))
            return block is None or block.timestamp < oldest

        low = high = int(head.number)
        step = 1
        # Search backward from the head before bisecting, because many nodes have pruned the oldest blocks.
        while low and not await is_older(low):
            high = low
            low = max(0, low - step)
            step *= 2
        return await bisect_blocks(self, low, high, oldest)

    def build_logged_event(self, log: Json, name: str, f: Json) -> LoggedTaskEvent | None:
        """Decode a `TaskCreated` or `TaskVerified` log. Returns None for other events."""
        event = build_task_event(name, f)
        return None if event is None else LoggedTaskEvent(*log_position(log), event)

    async def task(self, task_hash: TaskHash) -> TaskView | None:
        """Return a task's latest state. Its `as_of` and `block` fields may be one block older than the other fields."""
        head = await self._head_reads.read(self.address, self.head)
        info = await self.read_one("getTaskInfo", task_hash)
        try:
            return _decode_task(head, task_hash, info)
        except DECODING_ERRORS as error:
            detail = f"{self.address} returned an invalid response to getTaskInfo: {type(error).__name__}."
            raise ChainError(Reason.CONTRACT_MISSING, detail) from error

    async def cached_non_signers(self, task_hash: TaskHash, certificate: Certificate) -> frozenset[int]:
        """Return the indices of the certificate's non-signers that the verifier has already cached."""
        operator_set, verifier = await self._find_task_verifier(task_hash)
        abi = load_contract(VERIFIER)
        at = certificate.reference_timestamp
        non_signers = sorted(certificate.non_signer_indices)
        results = await gather_or_cancel(
            self.chain.view(abi, verifier, "isNonsignerCached", operator_set, at, index)
            for index in non_signers
        )
        return frozenset(index for index, (is_stored,) in zip(non_signers, results, strict=True) if is_stored)

    async def build_cache_non_signers_call(
        self, task_hash: TaskHash, certificate: Certificate
    ) -> CacheNonSigners:
        """Build a `verifyCertificate` call that makes the verifier cache the certificate's non-signers."""
        operator_set, verifier = await self._find_task_verifier(task_hash)
        data = load_contract(VERIFIER).encode_call("verifyCertificate", operator_set, certificate.as_tuple())
        return CacheNonSigners(verifier, data)

    async def _find_task_verifier(self, task_hash: TaskHash) -> tuple[OperatorSetId, Address]:
        """Return the task's operator set and the address of the mailbox's BN254 verifier."""
        task = await self.task(task_hash)
        if task is None:
            raise ChainError(Reason.TASK_UNKNOWN, "The endpoint no longer has this task.")
        return task.operator_set, await self.read_one("BN254_CERTIFICATE_VERIFIER")


async def open_mailbox(chain: EvmChain, config: ChainConfig) -> EvmTaskMailbox | None:
    """Open the TaskMailbox in the settings, or return None if none is configured.

    Raises ChainError(CONTRACT_MISSING) if there is no mailbox at the address, and ChainError(MAILBOX_UNSUITED) if the
    mailbox expects a different signed message than this release produces. Mailboxes before EigenLayer v1.8.1 expect a
    signature over the result alone. They lack `getMessageHash`, and are recognized by `MAX_TASK_SLA`.

    Raises ConfigError if the AVS keeps its own tables, and the mailbox has other verifiers.
    """
    if config.task_mailbox is None:
        return None
    mailbox = EvmTaskMailbox(chain, Address.parse(config.task_mailbox))
    try:
        mailbox_hash = await mailbox.read_one("getMessageHash", *PROBE)
    except RevertedError:
        mailbox_hash = None
        try:
            await mailbox.read("MAX_TASK_SLA")
        except RevertedError as error:
            detail = (
                f"`chain.task_mailbox`: {mailbox.address} on chain {chain.chain_id} is not a TaskMailbox."
            )
            raise ChainError(Reason.CONTRACT_MISSING, detail) from error
    if mailbox_hash != task_message_hash(*PROBE):
        raise ChainError(
            Reason.MAILBOX_UNSUITED,
            f"The mailbox {mailbox.address} on chain {chain.chain_id} expects a different message hash than "
            "operators sign.",
        )
    if await chain.has_own_tables():
        await _require_same_verifier(mailbox)
    return mailbox


async def _require_same_verifier(mailbox: EvmTaskMailbox) -> None:
    """Raise ConfigError unless tasks pin the tables of the state machine's verifier, the only ones that nodes read."""
    (own,) = await mailbox.chain.read("verifier")
    theirs = await mailbox.read_one("BN254_CERTIFICATE_VERIFIER")
    if theirs != own:
        raise invalid_config_error(
            f"`chain.task_mailbox`: the mailbox {mailbox.address} verifies results with the operator tables of "
            f"{theirs}, but this AVS keeps its own tables in {own}, and nodes read only those. Remove the setting. "
            "TaskMailbox tasks need a state machine with `tables: eigenlayer`."
        )


def build_task_event(name: str, fields: dict[str, Any]) -> TaskEvent | None:
    """Build a mailbox event from its name and decoded fields. Returns None for unused events."""
    match name:
        case "TaskCreated":
            return TaskCreated(
                creator=fields["creator"],
                task_hash=TaskHash(fields["taskHash"]),
                operator_set=OperatorSetId(fields["avs"], fields["executorOperatorSetId"]),
                reference_timestamp=ReferenceTimestamp(fields["operatorTableReferenceTimestamp"]),
                refund_collector=fields["refundCollector"],
                avs_fee=fields["avsFee"],
                deadline=ChainTime(fields["taskDeadline"]),
                payload=fields["payload"],
            )
        case "TaskVerified":
            return TaskVerified(
                aggregator=fields["aggregator"],
                task_hash=TaskHash(fields["taskHash"]),
                operator_set=OperatorSetId(fields["avs"], fields["executorOperatorSetId"]),
                certificate=fields["executorCert"],
                result=fields["result"],
            )
        case _:
            return None


def _decode_task(head: Block, task_hash: TaskHash, task_info: Any) -> TaskView | None:
    _, created_at, avs, _, _, number, _, status, _, timestamp, config, *texts = task_info
    _, sla_s, _, curve, _, consensus, _ = config
    payload, _, result = texts
    stored_status = TaskStatus(status)
    if stored_status is TaskStatus.NONE:
        return None
    deadline = ChainTime(created_at + sla_s)
    # Derive expiry from the head's timestamp, because the task may have been read at a different block.
    expired = stored_status is TaskStatus.CREATED and head.timestamp > deadline
    return TaskView(
        as_of=head.timestamp,
        block=head.number,
        task_hash=task_hash,
        status=TaskStatus.EXPIRED if expired else stored_status,
        created_at=ChainTime(created_at),
        deadline=deadline,
        operator_set=OperatorSetId(avs, number),
        reference_timestamp=ReferenceTimestamp(timestamp),
        payload=payload,
        result=result,
        curve=CurveType(curve),
        threshold=_decode_threshold(*consensus),
    )


def _decode_threshold(consensus: int, value: bytes) -> BasisPoints | None:
    if consensus == NO_CONSENSUS:
        return None
    (basis_points,) = decode_leniently(["uint16"], value)
    return BasisPoints(basis_points)
