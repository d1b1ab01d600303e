"""The public names of the `hourglass` package, which `hourglass/__init__.py` imports lazily."""

from typing import TYPE_CHECKING

from hourglass.errors import PermanentError
from hourglass.project.contract_addresses import contract_address
from hourglass.project.contract_objects import contract
from hourglass.project.stated_rules import find_caller_rules
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.triggers import (
    all_of,
    always,
    any_of,
    approved_by,
    at_block,
    at_time,
    call_returns_true,
    chain_event,
    data_hash,
    delivered,
    found,
    not_,
    oracle_within,
    price_above,
    price_below,
    result_above,
    result_at_least,
    result_at_most,
    result_below,
    result_differs,
    result_equals,
    value_above,
    value_below,
)
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.conditions.approval_encoding import contract_approval
from hourglass.workflow.conditions.trigger_conditions import Condition
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.calls import Call, Contract
from hourglass.workflow.encoding.struct_layout import Bytes32, Uint8, Uint16, Uint32, Uint64, Uint128, Uint256
from hourglass.workflow.encoding.value_codecs import decode_struct, encode_struct
from hourglass.workflow.handler.block_header import BlockHeader
from hourglass.workflow.handler.chain_reads import (
    ChainReader,
    ChainReadError,
    ContractError,
    SeenEvent,
    Transaction,
)
from hourglass.workflow.handler.context import Context, EarlyStop, NoResultError, TaskContext
from hourglass.workflow.handler.http import HttpRefusedError
from hourglass.workflow.reducers.basic import (
    Reducer,
    Weighed,
    concatenation,
    identical,
    intersection,
    majority,
    maximum,
    mean,
    median,
    minimum,
    mode,
    reducer,
    stake_weighted_mean,
    stake_weighted_median,
    total,
    trimmed_mean,
    union,
    with_stake,
)
from hourglass.workflow.reducers.fields import by_element, by_field, by_majority, common_items
from hourglass.workflow.reducers.merkle import merkle_proof, merkle_root, merkle_root_of
from hourglass.workflow.reducers.votes import (
    VoteTally,
    tally_votes,
    vote_counts,
    weighted_vote,
    weighted_vote_with,
)
from hourglass.workflow.rules import find_rules_with
from hourglass.workflow.streams.actions import Action
from hourglass.workflow.streams.alarms import Found
from hourglass.workflow.streams.feed_updates import moved_by
from hourglass.workflow.streams.keyed.keys import key_id
from hourglass.workflow.streams.latest import Latest
from hourglass.workflow.streams.series import Series

if TYPE_CHECKING:
    # Type checkers see one address type, as `isinstance` does.
    from hourglass.workflow.identifiers import Address
else:
    from hourglass.workflow.encoding.addresses import AuthorAddress as Address

# Every author's code imports this module before it creates a workflow.
find_rules_with(find_caller_rules)

__all__ = [
    "Action",
    "Address",
    "BlockHeader",
    "Bytes32",
    "Call",
    "ChainReadError",
    "ChainReader",
    "Condition",
    "Consumer",
    "Context",
    "Contract",
    "ContractError",
    "EarlyStop",
    "Found",
    "HttpRefusedError",
    "Latest",
    "NoResultError",
    "PermanentError",
    "Phase",
    "Reducer",
    "SeenEvent",
    "Series",
    "TaskContext",
    "Transaction",
    "Uint8",
    "Uint16",
    "Uint32",
    "Uint64",
    "Uint128",
    "Uint256",
    "VoteTally",
    "Weighed",
    "Workflow",
    "all_of",
    "always",
    "any_of",
    "approved_by",
    "at_block",
    "at_time",
    "by_element",
    "by_field",
    "by_majority",
    "call_returns_true",
    "chain_event",
    "common_items",
    "concatenation",
    "contract",
    "contract_address",
    "contract_approval",
    "data_hash",
    "decode_struct",
    "delivered",
    "encode_struct",
    "found",
    "identical",
    "intersection",
    "key_id",
    "majority",
    "maximum",
    "mean",
    "median",
    "merkle_proof",
    "merkle_root",
    "merkle_root_of",
    "minimum",
    "mode",
    "moved_by",
    "not_",
    "oracle_within",
    "price_above",
    "price_below",
    "reducer",
    "result_above",
    "result_at_least",
    "result_at_most",
    "result_below",
    "result_differs",
    "result_equals",
    "stake_weighted_mean",
    "stake_weighted_median",
    "tally_votes",
    "total",
    "trimmed_mean",
    "union",
    "value_above",
    "value_below",
    "vote_counts",
    "weighted_vote",
    "weighted_vote_with",
    "with_stake",
]
