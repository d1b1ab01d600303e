"""JSON-RPC client for a `TrustPolicy` contract on any chain."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from hourglass.certificate.digests import definition_hash, phase_definition_tuple, phase_options_tuple
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import Contract, load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.workflow.definition import PhaseDefinition, PhaseOptions, WorkflowDefinition
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints, OperatorSetId
from hourglass.workflow.phases import PhaseType

WEEK_S = 7 * 86_400


@dataclass(frozen=True, slots=True)
class PolicyRules:
    """The immutable rules of a policy, as in `ITrustPolicy.Rules`."""

    avs: Address
    operator_sets: tuple[OperatorSetId, ...]
    min_threshold: int
    min_stake: int
    delay_s: int
    """Seconds from a proposal to its admission. 0 pins the policy to its first definition."""
    overlap_s: int
    """Seconds for which a definition stays trusted after its successor is admitted."""
    allows_trigger_sources: bool = False

    def as_tuple(self) -> tuple[Any, ...]:
        """Return the rules in the form that the ABI encoder takes."""
        sets = [(str(avs), number) for avs, number in self.operator_sets]
        times = self.delay_s, self.overlap_s
        return str(self.avs), sets, self.min_threshold, self.min_stake, *times, self.allows_trigger_sources


def default_overlap_s(delay_s: int) -> int:
    """Return an overlap in which an author whose upgrade has failed can propose the previous version again."""
    return delay_s + WEEK_S if delay_s else 0


@dataclass(frozen=True, slots=True)
class PolicyAccounts:
    """The accounts that a policy is deployed with."""

    guard: Address
    owner: Address
    proposer: Address
    starters: Sequence[Address] = ()


@dataclass(frozen=True, slots=True)
class PolicyState:
    """The state of a policy. A hash is None where the contract has zero."""

    rules: PolicyRules
    owner: Address
    proposer: Address
    is_blocked: bool
    current: bytes | None
    pending: bytes | None
    admitted_at: int
    """The timestamp at which `pending` is admitted."""

    def obstacle_for(self, account: Address) -> str:
        """Return the reason why this account cannot propose a new definition, or an empty string."""
        if not self.rules.delay_s:
            return "it is pinned to one release: deploy a new policy and new consumers"
        if account == self.owner:
            return ""
        if self.is_blocked:
            return f"a veto blocks proposals until its owner {self.owner} runs `hourglass policy allow-proposals`"
        if account != self.proposer:
            allowed = " or ".join(
                dict.fromkeys(str(a) for a in (self.proposer, self.owner) if a != ZERO_ADDRESS)
            )
            return f"only {allowed} may propose, with `hourglass policy propose`"
        return ""


@dataclass(slots=True)
class TrustPolicy(DeployedContract):
    """A client for a deployed policy. Every read may raise ChainError."""

    contract: Contract = field(default_factory=partial(load_contract, "TrustPolicy"), init=False)

    def __str__(self) -> str:
        return f"{self.address} on chain {self.chain.chain_id}"

    async def state(self) -> PolicyState:
        """Read the policy's rules, accounts and definitions."""
        avs, sets, *limits = await self.read_one("rules")
        rules = PolicyRules(avs, tuple(OperatorSetId(*operator_set) for operator_set in sets), *limits)
        # `pending` comes first, so that a proposal that is admitted between the reads is not missed by both.
        pending, admitted_at = await self.read("pending")
        current, owner, proposer, is_blocked = [
            await self.read_one(view) for view in ("current", "owner", "proposer", "proposalsBlocked")
        ]
        hashes = (digest if any(digest) else None for digest in (current, pending))
        return PolicyState(rules, owner, proposer, is_blocked, next(hashes), next(hashes), admitted_at)

    async def began_with_placeholder(self, workflow: str) -> bool:
        """Return True if the policy was deployed with only the workflow's name, as by `deploy contracts`."""
        placeholder = _placeholder(workflow, (await self.state()).rules)
        return bool(await self.read_one("firstDefinition") == definition_hash(placeholder))

    async def required_tolerances(self) -> str | None:
        """Return the tolerances that a proposer must keep, such as "0=exact 2=none", or "" if there are none.

        Returns None for a policy of 0.6.0, which does not read tolerances.
        """
        text = await self.chain.view_or_none(self.contract, self.address, "requiredTolerances")
        # The contract copies any bytes from a proposal, including control characters.
        return None if text is None else repr(bytes(text))[2:-1]

    async def records_meanings(self) -> bool:
        """Return False for a policy of 0.7.0 or earlier, whose feeds cannot check a phase's name and decimals."""
        return await self.chain.view_or_none(self.contract, self.address, "firstMeaning", 0) is not None

    async def objection_to_reporters(self, deliveries: Address) -> str:
        """Return the reason why the rules forbid the quorum that signs a deliveries contract's reports, or ""."""
        if quorum := await describe_forbidden_reporters(self.chain, deliveries, (await self.state()).rules):
            return (
                f"Policy {self} does not allow {quorum}. That quorum alone vouches for every result here. Deploy a "
                "policy that allows it, or ask the AVS for a stricter deliveries contract."
            )
        return ""

    async def is_trusted_throughout(self, definition_hash: bytes, admitted_at: int) -> bool:
        """Return True if a pending definition's earlier period of trust lasts until it is admitted again.

        The contract has no view for the end of that period, so this simulates calls at a later time. It returns False
        if the RPC endpoint cannot do that.
        """
        try:
            is_trusted = await self._read_at(admitted_at - 1, "isTrusted", definition_hash)
            # An endpoint that ignores the override still shows the predecessor.
            return bool(is_trusted and await self._read_at(admitted_at, "current") == definition_hash)
        except RpcRefusedError:
            return False

    async def _read_at(self, timestamp: int, function: str, *arguments: object) -> Any:
        call = {"to": str(self.address), "data": "0x" + self.contract.encode_call(function, *arguments).hex()}
        raw = await self.chain.rpc.request("eth_call", call, "latest", {}, {"time": hex(timestamp)})
        return self.contract.decode_result(function, bytes.fromhex(raw[2:]))[0]

    def build_propose_call(self, definition: WorkflowDefinition) -> CallContract:
        """Build the call that proposes a definition."""
        return self.build_call("propose", *definition_tuple(definition))


async def describe_forbidden_reporters(chain: EvmChain, deliveries: Address, rules: PolicyRules) -> str:
    """Describe the quorum that signs a deliveries contract's reports if `requireQuorum` would reject it, or return "".

    The source chain's deliveries contract has no such quorum. Raises ChainError.
    """
    read = partial(chain.view_or_none, load_contract("GuardedRemoteDeliveries"), deliveries)
    if await read("homeChain") is None:
        return ""
    avs, number, threshold, stake = [
        await read(view) for view in ("avs", "operatorSetId", "threshold", "minStake")
    ]
    if (avs, number) in rules.operator_sets and threshold >= rules.min_threshold and stake >= rules.min_stake:
        return ""
    return (
        f"the quorum that signs reports here: operator set {avs}/{number}, a threshold of {threshold / 100:g} % and a "
        f"minimum stake of {stake}"
    )


async def policy_of(chain: EvmChain, consumer: Address) -> TrustPolicy | None:
    """Return a consumer's policy, or None if it has none. Raises ChainError."""
    address = await chain.view_or_none(load_contract("GuardedPriceFeed"), consumer, "policy")
    return None if address is None else await policy_at(chain, address)


async def policy_at(chain: EvmChain, address: Address) -> TrustPolicy | None:
    """Return the policy at this address, or None if the address holds something else. Raises ChainError."""
    first = await chain.view_or_none(load_contract("TrustPolicy"), address, "firstDefinition")
    return None if first is None else TrustPolicy(chain, address)


def definition_tuple(definition: WorkflowDefinition) -> tuple[Any, ...]:
    """Return a definition as `ITrustPolicy.Definition`."""
    phases = [phase_definition_tuple(phase) for phase in definition.phases]
    options = [phase_options_tuple(phase.options) for phase in definition.phases]
    return definition.name, phases, options, definition.execution_timeout_s


def policy_creation_code(
    accounts: PolicyAccounts, rules: PolicyRules, first: WorkflowDefinition | str
) -> bytes:
    """Return the creation code of a policy that trusts `first` from the start.

    Given only a workflow's name, the policy starts with a placeholder: one phase without a name or a timeout, which
    the state machine refuses to register. Every real definition must then wait for the delay.
    """
    definition = definition_tuple(_placeholder(first, rules) if isinstance(first, str) else first)
    named = str(accounts.guard), str(accounts.owner), str(accounts.proposer)
    starters = [str(starter) for starter in accounts.starters]
    return load_contract("TrustPolicy").encode_creation_code(*named, rules.as_tuple(), starters, definition)


def _placeholder(name: str, rules: PolicyRules) -> WorkflowDefinition:
    avs, number = rules.operator_sets[0]
    quorum = rules.min_stake, BasisPoints(rules.min_threshold)
    phase = PhaseDefinition("", PhaseType.IMMEDIATE, 0, (), b"", number, b"", *quorum, PhaseOptions(avs))
    return WorkflowDefinition(name, (phase,))
