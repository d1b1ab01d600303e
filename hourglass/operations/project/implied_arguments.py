"""Supplies the constructor arguments that follow from a project's workflows, policies and network."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from hourglass.chain.quorum_limits import MAX_TABLE_AGE_S
from hourglass.common.keccak import keccak
from hourglass.operations.feeds.consumers import DELIVERY_TIME_S
from hourglass.operations.feeds.stream_feeds import DEFAULT_MAX_AGE_S
from hourglass.operations.project.allowed_calls import ALLOWED_CALL
from hourglass.operations.project.argument_units import BOUNDS, LIMITS, SOURCE, SUBSCRIPTION
from hourglass.operations.project.named_arguments import Parameter, find_stated, struct_name
from hourglass.operations.project.outlines import Outline, Outlines
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.operations.project.shared_forwarders import encode_phases, longest_age_s
from hourglass.operations.project.tiny_stakes import require_plausible_stake
from hourglass.workflow.authoring.call_expiry import default_result_age_s
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.decimals import decimals_of
from hourglass.workflow.streams.series import decode_continuous_metadata, is_price_stream, keyed_plan_of

CALL_MAX_AGE_S = 120
"""The lower bound on the life of a tick's calls, which otherwise last until the next tick."""
SLOW_CALL_MAX_AGE_S = 600
"""The upper bound on that life."""
SetKey = tuple[Address | None, int]
"""An operator set's AVS, or None for the state machine's, and its number."""


@dataclass(frozen=True)
class ImpliedArguments:
    """The omitted arguments of one contract. The methods raise ValueError if the project leaves a value open."""

    name: str
    parameters: Sequence[Parameter]
    given: Mapping[str, Any]
    policies: Mapping[str, PolicyConfig]
    """The policies as the file states them."""
    resolve_policy: Callable[[str], PolicyConfig]
    outlines: Outlines
    uses_ecdsa: Mapping[SetKey, bool]
    is_local: bool
    deployed_age_s: int | None = None
    """The time for which a deployed forwarder accepts calls. A default that differs is no reason to replace it."""
    may_be_shared: bool = False
    """True for a built-in forwarder, which takes the calls of every phase that delivers to it."""
    is_preview: bool = False

    @property
    def reads_stream(self) -> bool:
        """True if the contract verifies a stream's values itself."""
        return SOURCE in map(struct_name, self.parameters)

    @property
    def _is_forwarder(self) -> bool:
        return ALLOWED_CALL in map(struct_name, self.parameters)

    def value_of(self, struct: str, name: str, kind: str) -> object:
        """Return the value of an omitted parameter, or None if it does not follow from the project."""
        if struct in (SUBSCRIPTION, SOURCE):
            return self._source_value(name)
        is_consumer = self.reads_stream or SUBSCRIPTION in map(struct_name, self.parameters)
        match struct, name, kind:
            case ("", "deliveries" | "creator", "address") | ("", "workflow_name", "string"):
                return self._source_value(name)
            case "", "policy", "address" if is_consumer:
                return self._source_value(name)
            case "", "decimals", "uint8" if is_consumer:
                return decimals_of(self._phase)
            case "", "max_age", "uint32" if self._is_forwarder:
                interval_s = decode_continuous_metadata(self._phase.metadata).interval_s
                return self.deployed_age_s or min(max(interval_s, CALL_MAX_AGE_S), SLOW_CALL_MAX_AGE_S)
            case "", "interval", "uint32" if self.reads_stream:
                return (plan := keyed_plan_of(self._phase)) and plan.interval_s
            case _, "min_stake", _ if struct == LIMITS:
                stake = max(self._phase.required_stake, self._policy.min_stake or 0)
                if not (self.is_local or self.is_preview):
                    require_plausible_stake(stake, self.policies[self._policy_name])
                return stake or 1  # a feed rejects a minimum of zero
            case _, "max_table_age", _ if struct == LIMITS:
                return MAX_TABLE_AGE_S  # with the greatest age, the AVS's own limit decides
            case _, "max_age", _ if struct == BOUNDS:
                return DEFAULT_MAX_AGE_S if self.reads_stream else 0
            case _, "allow_non_positive", _ if struct == BOUNDS:
                return False
        return None

    def _source_value(self, name: str) -> object:
        values: dict[str, Callable[[], object]] = {
            "deliveries": lambda: "$deliveries",
            "creator": lambda: "$creator",
            "home_chain": lambda: "$source_chain_id",
            "state_machine": lambda: "$state_machine",
            "policy": lambda: f"${self._policy_name}",
            "workflow_name": lambda: self._outline.definition.name,
            "workflow_name_hash": lambda: keccak(self._outline.definition.name.encode()),
            "phase_index": lambda: encode_phases(self._outline.definition, self._indexes),
            "payload_hash": self._payload_hash,
            "max_result_age": self._max_result_age,
            "operator_set": lambda: [str(self.operator_set[0] or "$avs"), self.operator_set[1]],
            "verifier": lambda: "$ecdsa_verifier" if self._is_ecdsa() else "$verifier",
            "is_ecdsa": self._is_ecdsa,
            "threshold": lambda: max(self._phase.consensus_threshold, self._policy.min_threshold or 0),
            "table_overlap": lambda: MAX_TABLE_AGE_S,
        }
        return values[name]() if name in values else None

    def _max_result_age(self) -> int:
        if not self._is_forwarder:
            return self._phase.timeout_s + DELIVERY_TIME_S
        if self.deployed_age_s is not None:
            return self.deployed_age_s
        is_open = find_stated(self.parameters, self.given, "payload_hash") == "$any_payload"
        phases = self._outline.definition.phases
        lifetimes = self._outline.call_lifetimes
        payloads = None if is_open else self._outline.payloads
        return longest_age_s(
            [
                default_result_age_s(phases[n], lifetimes.get(n), payloads, self._outline.rules)
                for n in self._indexes
            ]
        )

    @cached_property
    def _policy_name(self) -> str:
        if (stated := find_stated(self.parameters, self.given, "policy")) is not None:
            if (name := str(stated).removeprefix("$")) not in self.policies:
                raise ValueError(
                    f"`policy` is {stated}, from which no other argument follows: name an entry of `policies`, such "
                    "as $Policy, or state every argument"
                )
            return name
        names = list(self.policies)
        if len(names) > 1:
            names = [
                name
                for name in names
                if self.name in self.outlines.find(self.policies[name].workflow).deliveries
            ]
        if len(names) != 1:
            choice = " or ".join(f"${name}" for name in self.policies)
            raise ValueError(
                f"`policy` is missing: {f'write {choice}' if choice else 'add one to `policies`'}"
            )
        return names[0]

    @property
    def _policy(self) -> PolicyConfig:
        return self.resolve_policy(self._policy_name)

    @cached_property
    def _outline(self) -> Outline:
        if {SUBSCRIPTION, SOURCE}.isdisjoint(map(struct_name, self.parameters)):
            users = [outline for outline in self.outlines.of_project() if self.name in outline.deliveries]
            return users[0] if len(users) == 1 else self.outlines.find("")
        return self.outlines.find(self.policies[self._policy_name].workflow)

    @cached_property
    def _indexes(self) -> Sequence[int]:
        if not self.may_be_shared or len(indexes := self._outline.deliveries.get(self.name, ())) < 2:
            return (self.phase_index,)
        if find_stated(self.parameters, self.given, "phase_index") is not None:
            raise ValueError(
                "several phases deliver to it, so `phase_index` follows from the code: remove it"
            )
        return indexes

    @cached_property
    def phase_index(self) -> int:
        """The number of the phase whose values the contract accepts."""
        phases = self._outline.definition.phases
        names = [phase.name for phase in phases]
        if (stated := find_stated(self.parameters, self.given, "phase_index")) is not None:
            if stated not in (choices := [*names, *map(str, range(len(names)))]):
                raise ValueError(f"`phase_index` is {stated}: write one of {', '.join(names)}")
            return choices.index(stated) % len(names)
        if not (fitting := self._outline.deliveries.get(self.name)):
            streams = (n for n, phase in enumerate(phases) if is_price_stream(phase))
            fitting = tuple(streams if self.reads_stream else range(len(phases)))
            # Nothing is delivered to the contract yet, and a local network redeploys it on each start.
            fitting = fitting[-1:] if self.is_local else fitting
        if len(fitting) != 1:
            raise ValueError(
                f"no single phase of {self._outline.definition.name!r} delivers to it: give one phase "
                f'`deliver_to=contract_address("{self.name}")`, or set `phase_index` to one of {", ".join(names)}'
            )
        return fitting[0]

    @property
    def _phase(self) -> PhaseDefinition:
        return self._outline.definition.phases[self.phase_index]

    @property
    def phase_name(self) -> str:
        """The name of the contract's phase, or the names of the phases that share it."""
        return ", ".join(self._outline.definition.phases[index].name for index in self._indexes)

    @property
    def operator_set(self) -> SetKey:
        """The operator set of the contract's phase. As with the threshold, a policy that forbids it prevails."""
        avs = self._phase.options.avs or None
        number = self._phase.operator_set_id
        admitted = self._policy.operator_sets or (number,)
        if avs is None and number not in admitted:
            if len(admitted) > 1:
                raise ValueError(
                    f"{self._phase.name!r} has operator set {number}, but {self._policy_name} admits only "
                    f"{list(admitted)}: change the phase or the policy"
                )
            (number,) = admitted
        return avs, number

    def _is_ecdsa(self) -> bool:
        if self.operator_set not in self.uses_ecdsa and not self.is_preview:
            raise ValueError(
                f"operator set {self.operator_set[1]} has no stake table yet, so its verifier is unknown: run "
                "`hourglass avs apply`, wait for EigenLayer's table if the AVS uses those, or state "
                "`source.verifier` and `source.is_ecdsa`"
            )
        return self.uses_ecdsa.get(self.operator_set, False)

    def _payload_hash(self) -> object:
        if (payloads := self._outline.payloads) is None:
            stated = self.policies[self._policy_name]
            # The owner of a deployed policy can begin the list later, which the deployment checks.
            may_list = stated.follows_workflow and "list_starters" not in stated.model_fields_set
            if self.reads_stream or not (may_list or stated.list_starters):
                raise ValueError(
                    "events or results start the workflow, so its payload varies: state `payload_hash`"
                    + ("" if self.reads_stream else f", or give {self._policy_name} `list_starters: true`")
                )
            return "$any_payload"
        if len(payloads) > 1:
            raise ValueError(
                "the workflow's schedules have different payloads: set `payload_hash` to keccak(TEXT) or $any_payload"
            )
        return keccak(next(iter(payloads), b""))
