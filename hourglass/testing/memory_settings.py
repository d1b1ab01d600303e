"""Builds the settings and operator table rows of nodes that run in memory. The caller supplies the chain, the bus and
the keys.
"""

import os
from collections.abc import Iterable, Mapping, Sequence

from agent.config import AgentConfig
from agent.signer.signer import OperatorKeys
from aggregator.config import AggregatorConfig
from hourglass.avs.membership.joined_settings import joined_agent_chain
from hourglass.certificate.ecdsa_table import EcdsaOperator
from hourglass.certificate.operator_table import Operator
from hourglass.testing.fakes.chain.delivery_rules import DELIVERIES
from hourglass.testing.fakes.chain.task_rules import MAILBOX
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, ChainId, OperatorSetId, StakeWeight

UNUSED_PATH = os.devnull


def memory_chain_settings(chain_id: ChainId, state_machine: Address) -> dict[str, object]:
    """The `chain` settings for a chain in memory."""
    return {
        "rpc_url": "http://memory",
        "chain_id": chain_id,
        "state_machine": str(state_machine),
        "task_mailbox": str(MAILBOX),
        "deliveries": str(DELIVERIES),
    }


def agent_settings(
    chain: Mapping[str, object], sets: Iterable[OperatorSetId], **overrides: object
) -> AgentConfig:
    """Build the settings of an in-process agent in the given operator sets. They are those of `avs join`,
    unless `chain` or a keyword argument states another value.
    """
    defaults = {
        "chain": joined_agent_chain() | dict(chain),
        "bus": {},
        "operator": str(ZERO_ADDRESS),
        "bls_key": {"keystore": UNUSED_PATH},
        "journal": UNUSED_PATH,
        "operator_sets": [
            {"avs": str(operator_set.avs), "number": operator_set.number} for operator_set in sets
        ],
        "workflows": ["in.process:workflow"],
    }
    return AgentConfig.model_validate(defaults | overrides)


def aggregator_settings(chain: Mapping[str, object], **overrides: object) -> AggregatorConfig:
    """Build the settings of an in-process aggregator. The API is disabled unless `api` is passed."""
    defaults = {"chain": chain, "bus": {}, "key": {"file": UNUSED_PATH}, "api": None}
    return AggregatorConfig.model_validate(defaults | overrides)


def operator_table_rows(
    operator_set: OperatorSetId, stakes: Sequence[int], keys: Sequence[OperatorKeys]
) -> list[Operator] | list[EcdsaOperator]:
    """Return the operator table rows of the operators that have stake in the operator set."""
    staked = [
        (operator_keys, (StakeWeight(stake),))
        for operator_keys, stake in zip(keys, stakes, strict=True)
        if stake
    ]
    if any(operator_set in operator_keys.ecdsa for operator_keys, _ in staked):
        return [
            EcdsaOperator(operator_keys.operator, operator_keys.ecdsa[operator_set].address, weights)
            for operator_keys, weights in staked
        ]
    public_keys = [operator_keys.bls[operator_set].public_key for operator_keys, _ in staked]
    return [
        Operator(operator_keys.operator, public.g1, public.g2, weights)
        for (operator_keys, weights), public in zip(staked, public_keys, strict=True)
    ]
