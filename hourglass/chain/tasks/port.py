"""The interface through which the rest of the system accesses a TaskMailbox. The caveats of `port.Chain` apply."""

from dataclasses import dataclass
from typing import Protocol

from hourglass.certificate.certificates import Certificate
from hourglass.chain.calls import CallContract
from hourglass.chain.port import EventSource
from hourglass.chain.tasks.open_tasks import TaskEvent
from hourglass.chain.tasks.values import TaskHash, TaskView
from hourglass.workflow.identifiers import Address, BlockNumber, ChainId, TxHash


@dataclass(frozen=True, slots=True)
class LoggedTaskEvent:
    """A mailbox's event with its position in the chain."""

    block: BlockNumber
    block_hash: bytes
    log_index: int
    tx_hash: TxHash
    event: TaskEvent


@dataclass(frozen=True, slots=True)
class CacheNonSigners(CallContract):
    """A `verifyCertificate` call to the BN254 verifier, which makes the verifier cache a certificate's non-signers."""


class TaskMailbox(EventSource[LoggedTaskEvent], Protocol):
    """Read access to one TaskMailbox. Transactions to the mailbox go through the regular transaction sender."""

    @property
    def chain_id(self) -> ChainId:
        """The ID of the mailbox's chain."""
        ...

    @property
    def address(self) -> Address:
        """The address of the mailbox contract."""
        ...

    async def start_block(self) -> BlockNumber:
        """Return the block from which to search for open tasks. All earlier tasks have expired. Raises ChainError."""
        ...

    async def task(self, task_hash: TaskHash) -> TaskView | None:
        """Return a task's state, or None if the hash is unknown. Raises ChainError."""
        ...

    async def cached_non_signers(self, task_hash: TaskHash, certificate: Certificate) -> frozenset[int]:
        """Return the operators that did not sign the certificate and that the verifier has already stored.

        These operators need no Merkle proof. Raises ChainError.
        """
        ...

    async def build_cache_non_signers_call(
        self, task_hash: TaskHash, certificate: Certificate
    ) -> CacheNonSigners:
        """Build the call that makes the verifier cache all of the certificate's non-signers. Raises ChainError."""
        ...
