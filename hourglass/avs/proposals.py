"""Finds the pending proposals that a guardian can veto. No contract lists a guard's trust policies."""

from collections.abc import Iterable
from dataclasses import dataclass

from hourglass.avs.history import LogHistory
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.chain.encoding.view_batches import MAX_VIEWS
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address


@dataclass(frozen=True, slots=True, order=True)
class OpenProposal:
    """A definition that a policy will admit unless it is vetoed."""

    admitted_at: int
    policy: Address
    definition: bytes


async def find_proposals(
    history: LogHistory, guardian: Address, first_block: int, now: int
) -> list[OpenProposal]:
    """Return the pending proposals made from a block on, most urgent first. Raises ChainError.

    Any contract can emit the event, so each view runs with a gas limit, and its failure affects no other contract.
    """
    chain = history.chain
    topic = load_contract("TrustPolicy").event_topic("DefinitionProposed")
    logs = await history.logs_since(first_block, None, (topic,))
    admissions = {log.emitter: int.from_bytes(log.data[:WORD_BYTES]) for log in logs}
    pending = await _read_words(chain, "pending", (policy for policy, at in admissions.items() if at > now))
    guards = {
        policy: Address(word[-ADDRESS_BYTES:])
        for policy, word in (await _read_words(chain, "guard", pending)).items()
    }
    guardians = await _read_words(chain, "guardian", set(guards.values()))
    return sorted(
        OpenProposal(admissions[policy], policy, pending[policy])
        for policy, guard in guards.items()
        if guardians.get(guard, b"").endswith(guardian)
    )


async def _read_words(chain: EvmChain, view: str, contracts: Iterable[Address]) -> dict[Address, bytes]:
    """Return the first word of each contract's view, unless it is zero or the call fails."""
    data = declare_functions(f"{view}()").encode_call(view)
    addresses = list(contracts)
    words = []
    for start in range(0, len(addresses), MAX_VIEWS):
        words += await chain.call_views([(address, data) for address in addresses[start : start + MAX_VIEWS]])
    return {address: word for address, word in zip(addresses, words, strict=True) if word and any(word)}
