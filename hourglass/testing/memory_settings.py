"""Builds settings and operator table rows for in-memory nodes, whose chain, bus and keys are injected by the caller."""

import os
from collections.abc import Iterable, Mapping, Sequence

from agent.config import AgentConfig
from agent.signer.signer import OperatorKeys
from aggregator.config import AggregatorConfig
from hourglass.certificate.ecdsa_table import EcdsaOperator
from hourglass.certificate.operator_table import Operator
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.task_rules import MAILBOX
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId, StakeWeight

UNUSED = os.devnull


def memory_chain(
    chain_id: ChainId, state_machine: Address, poll_interval_s: float = 1.0
) -> dict[str, object]:
    """The `chain` settings for a chain in memory."""
    return {
        "rpc_url": "http://memory",
        "chain_id": chain_id,
        "state_machine": str(state_machine),
        "task_mailbox": str(MAILBOX),
        "deliveries": str(DELIVERIES),
        "poll_interval_s": poll_interval_s,
    }


def agent_settings(chain: Mapping[str, object], sets: Iterable[OperatorSetId], **more: object) -> AgentConfig:
    """Build the settings of an in-process agent in the given operator sets. Keyword arguments override the defaults."""
    own = {
        "chain": chain,
        "bus": {},
        "operator_key": {"file": UNUSED},
        "bls_key": {"keystore": UNUSED},
        "journal": UNUSED,
        "operator_sets": [{"avs": str(one.avs), "number": one.number} for one in sets],
        "workflows": ["in.process:workflow"],
    }
    return AgentConfig.model_validate(own | more)


def aggregator_settings(chain: Mapping[str, object], **more: object) -> AggregatorConfig:
    """Build the settings of an in-process aggregator. The API is disabled unless `api` is passed."""
    own = {"chain": chain, "bus": {}, "key": {"file": UNUSED}, "api": None}
    return AggregatorConfig.model_validate(own | more)


def members_of(
    which: OperatorSetId, stakes: Sequence[int], keys: Sequence[OperatorKeys]
) -> list[Operator] | list[EcdsaOperator]:
    """Return the operator table rows of the operators that have stake in the operator set."""
    staked = [(own, (StakeWeight(stake),)) for own, stake in zip(keys, stakes, strict=True) if stake]
    if any(which in own.ecdsa for own, _ in staked):
        return [EcdsaOperator(own.account.address, own.ecdsa[which].address, weigh) for own, weigh in staked]
    publics = [own.bls[which].public_key for own, _ in staked]
    return [
        Operator(own.account.address, public.g1, public.g2, weigh)
        for (own, weigh), public in zip(staked, publics, strict=True)
    ]
