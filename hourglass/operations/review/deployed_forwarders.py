"""Compares a workflow's deployed forwarders with its phases and its project."""

from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind, identify_consumer
from hourglass.extensions.delivery.contracts.forwarder import SEPARATE_NEEDS, decode_phases, ignores_false
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.project.allowed_calls import CALLS_KEY, listed_functions, parse_allowed_calls
from hourglass.operations.project.call_names import CallNames
from hourglass.operations.project.constructor_arguments import convert_allowed_calls
from hourglass.operations.project.forwarder_checks import (
    FORWARDER_RULE,
    consumers_of,
    describe_missing_target,
    entries_for,
    find_project_of,
    phases_delivering_to,
    replacement_advice,
    returned_calls,
    returns_calls,
)
from hourglass.operations.project.settings import is_forwarder
from hourglass.operations.project.shared_forwarders import suits_phases
from hourglass.operations.review.call_results import RESULT_RULE
from hourglass.project.contract_addresses import PROJECT, read_addresses
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.start_rules import collect_fixed_payloads
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.token_calls import TOKEN_CALLS
from hourglass.workflow.identifiers import Address, OperatorSetId
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.streams.actions import ACTION, CALL, CALLS, OWED


async def review_deployed_forwarders(
    source: EvmChain, network: NetworkConfig, workflow: Workflow, creator: Address | None
) -> list[Finding]:
    """Return an error for each forwarder that would reject its phase. Raises ChainError only for the source chain."""
    findings = []
    destinations = {other.chain_id: other for other in network.chains}
    for phase in workflow.phases:
        for consumer in consumers_of(phase):
            if consumer.chain_id is not None and not (
                returns_calls(phase) and consumer.chain_id in destinations
            ):
                continue
            try:
                async with AsyncExitStack() as stack:
                    chain = source
                    if consumer.chain_id is not None:
                        config = destinations[consumer.chain_id].to_chain_config()
                        chain = (await stack.enter_async_context(open_remote_deliveries(config))).chain
                    review = _Review(chain, workflow, phase, consumer, creator)
                    findings += [
                        Finding(Severity.ERROR, FORWARDER_RULE, text, phase.index)
                        async for text in review.find_problems()
                    ]
                    if text := await review.find_early_expiry():
                        findings.append(Finding(Severity.WARNING, "early_expiry", text, phase.index))
                    if text := await review.find_unchecked_tokens():
                        findings.append(Finding(Severity.WARNING, RESULT_RULE, text, phase.index))
            except ChainError as error:
                if consumer.chain_id is None:
                    raise
                text = f"The forwarder on chain {consumer.chain_id} was not checked: {error.detail}"
                findings.append(Finding(Severity.WARNING, "unchecked_chain", text, phase.index))
    return findings


@dataclass(frozen=True)
class _Review:
    chain: EvmChain
    workflow: Workflow
    phase: Phase[Any]
    consumer: Consumer
    creator: Address | None

    async def find_problems(self) -> AsyncIterator[str]:
        """Yield a message for each fault. A contract that is not deployed yet is reported elsewhere."""
        chain = self.chain
        address = self.consumer.account
        is_watch = self.phase.value_type is ACTION
        if not await chain.has_code(address):
            return
        kind = await identify_consumer(chain, address)
        entry = self._find_entry()
        wanted = ConsumerKind.STREAM_FORWARDER if is_watch else ConsumerKind.RESULT_FORWARDER
        if not (is_watch or entry or (kind and kind.is_forwarder)):
            return
        subject = f"{entry.name + ' at ' if entry else ''}{address} on chain {chain.chain_id}"
        advice = (
            replacement_advice(entry.name)
            if entry
            else f"Declare a forwarder in {PROJECT}, and deliver to it."
        )
        if not returns_calls(self.phase):
            # For a project's entry, `find_call_problems` has said so.
            if not entry:
                yield f"{subject} is a forwarder, but {self.phase.name!r} returns no `Call`."
        elif kind is not wanted:
            actual = f"a {kind}" if kind and kind is not ConsumerKind.OTHER else "no forwarder"
            yield f"{subject} is {actual}, but {self.phase.name!r} needs a {wanted}. {advice}"
        else:
            differences = [text async for text in self._compare_terms(wanted)]
            for listed, (target, prefix) in entry.read_calls(chain.chain_id) if entry else ():
                if not await chain.has_code(target):
                    yield describe_missing_target(subject, listed, target, chain.chain_id)
                if not await self._view(wanted, "isAllowed", str(target), prefix):
                    names = CallNames.of_loaded(entry and entry.folder, chain.chain_id)
                    differences.append(f"does not allow {names.describe_allowed(target, prefix)}")
            if differences and is_watch and not await self._policy_admits_quorum():
                advice = f"Its policy would need replacing too, because the phase breaks its rules. {advice}"
            if differences:
                yield f"{subject} {', and '.join(differences)}. {advice}"

    async def find_early_expiry(self) -> str:
        """Return a message if a forwarder's own limit would end calls that their phase means to be valid."""
        settings = self.phase.settings
        address = self.consumer.account
        if self.phase.value_type not in (CALL, CALLS):
            return ""
        contract = load_contract(ConsumerKind.RESULT_FORWARDER)
        lifetime_s = settings.calls_expire_s
        limit_s = await self.chain.view_or_none(contract, address, "maxResultAge")
        if not limit_s or (lifetime_s != OWED and limit_s >= max(settings.timeout_s, lifetime_s or 0)):
            return ""
        entry = self._find_entry()
        return (
            f"The forwarder {address} on chain {self.chain.chain_id} accepts calls only for {limit_s} s after their "
            f"phase's start, which is less than the `timeout` or `calls_expire` of {self.phase.name!r}. Later calls "
            f"are lost. {replacement_advice(entry.name) if entry else ''}"
        ).rstrip()

    async def find_unchecked_tokens(self) -> str:
        """Return a message if a forwarder of an earlier release would count a token's false as a success."""
        if not returns_calls(self.phase):
            return ""
        entry = self._find_entry()
        address = self.consumer.account
        returned = (function for call in returned_calls(self.phase) for function in call.functions)
        signatures = {
            function.signature for function in (listed_functions(entry.calls) if entry else returned)
        }
        tokens = sorted(signatures.intersection(TOKEN_CALLS))
        if not (tokens and ignores_false(await self.chain.code(address))):
            return ""
        return (
            f"The forwarder {address} on chain {self.chain.chain_id} is of release 0.9.0 or earlier, so a call of "
            f"{' or '.join(tokens)} that returns false counts as made. Unless its tokens revert on every failure, "
            "replace it: the manual's page upgrade#replace-a-forwarder."
        )

    async def _compare_terms(self, kind: ConsumerKind) -> AsyncIterator[str]:
        phase = self.workflow.compile().phases[self.phase.index]
        if self.creator not in (None, creator := await self._view(kind, "workflowCreator")):
            yield f"serves the creator {creator}"
        if await self._view(kind, "workflowNameHash") != keccak(self.workflow.name.encode()):
            yield f"serves another workflow than {self.workflow.name!r}"
        actual = await self._view(kind, "phaseIndex")
        wanted = self._find_sharing_phases()
        if (served := decode_phases(actual)) != wanted:
            needed = f"{phase.name!r} is" if len(wanted) == 1 else "the workflow needs"
            yield f"serves phase {' and '.join(map(str, served))}, but {needed} phase {' and '.join(map(str, wanted))}"
        elif not suits_phases(actual, self.workflow.compile(), wanted):
            relation = "can both act in an execution" if actual & SEPARATE_NEEDS else "exclude each other"
            yield f"is for phases that {relation}"
        if kind is ConsumerKind.RESULT_FORWARDER:
            view = self.chain.view_or_none(load_contract(kind), self.consumer.account, "isVoid", b"", 0)
            is_earlier = await view is None
            if is_earlier and len(wanted) > 1:
                yield "is of release 0.8.0, whose forwarders cannot serve several phases"
            elif is_earlier and self.phase.settings.calls_expire_s is not None:
                yield "is of release 0.8.0, and would reject every call of a phase with `calls_expire`"
            return  # The state machine verifies a result, and the policy limits the quorum.
        avs = await self._view(kind, "avs")
        number = await self._view(kind, "operatorSetId")
        if number != phase.operator_set_id or (phase.options.avs or avs) != avs:
            yield f"accepts only operator set {OperatorSetId(avs, number)}, not set {phase.operator_set_id}"
        if (threshold := await self._view(kind, "threshold")) > phase.consensus_threshold:
            yield f"needs {threshold / 100:g}% of the stake, but the phase has {phase.consensus_threshold / 100:g}%"
        payloads = {keccak(payload) for payload in collect_fixed_payloads(self.workflow._start_rules)}
        if payloads and await self._view(kind, "payloadHash") not in payloads:
            yield "accepts only another payload than the schedule has"

    def _find_sharing_phases(self) -> list[int]:
        if entry := self._find_entry():
            return [phase.index for phase in phases_delivering_to(entry.name, self.workflow, entry.folder)]
        named = {
            phase.index: {slot.account for slot in consumers_of(phase)} for phase in self.workflow.phases
        }
        return [index for index, own in named.items() if self.consumer.account in own]

    async def _policy_admits_quorum(self) -> bool:
        phase = self.workflow.compile().phases[self.phase.index]
        policy = TrustPolicy(self.chain, await self._view(ConsumerKind.STREAM_FORWARDER, "policy"))
        rules = (await policy.state()).rules
        numbers = {member.number for member in rules.operator_sets}
        return phase.operator_set_id in numbers and phase.consensus_threshold >= rules.min_threshold

    async def _view(self, kind: ConsumerKind, view: str, *arguments: object) -> Any:
        return (await self.chain.view(load_contract(kind), self.consumer.account, view, *arguments))[0]

    def _find_entry(self) -> _Entry | None:
        if project := find_project_of(self.workflow):
            for name, spec in entries_for(self.consumer, *project).items():
                if isinstance(spec, dict) and is_forwarder(spec):
                    return _Entry(project[0], name, spec[CALLS_KEY])
        return None


class _Entry(NamedTuple):
    """A forwarder in a project's file."""

    folder: Path
    name: str
    calls: object

    def read_calls(self, chain_id: int) -> Iterator[tuple[str, tuple[Address, bytes]]]:
        """Yield the target as written, and the target and prefix. Entries that need more than addresses are omitted."""
        addresses = read_addresses(self.folder, chain_id)
        for entry in self.calls if isinstance(self.calls, list) else ():
            with suppress(ValueError):
                ((listed, _),) = parse_allowed_calls([entry], CALLS_KEY)
                yield listed, convert_allowed_calls(self.folder, [entry], addresses)[0]
