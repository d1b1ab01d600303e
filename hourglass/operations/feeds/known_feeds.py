"""Compares a definition with the feeds that its creator knows, before anything is sent.

These are the definition's consumers, those of an earlier version, and the contracts in `addresses.json`.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import combinations
from pathlib import Path

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.operations.consumer_lookup import consumer_slots, read_consumers
from hourglass.operations.feeds.site import open_site
from hourglass.operations.payer import Payer
from hourglass.operations.policies.meanings import (
    TO_RESCALE,
    describe_rename,
    has_meaning,
    objection_to_meanings,
)
from hourglass.operations.project.stated_decimals import LiteralDecimals, read_literal_decimals
from hourglass.operations.running_executions import versions_newest_first
from hourglass.project.contract_addresses import PROJECT, read_addresses
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import Consumer, PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import Address, PhaseIndex
from hourglass.workflow.streams.decimals import decimals_of
from hourglass.workflow.streams.latest import StreamFormat
from hourglass.workflow.streams.series import stream_format_of

Location = tuple[int, Address]
"""A contract's chain ID and address."""


@dataclass(slots=True)
class KnownFeed:
    """A deployed or planned feed. The defaults describe a planned one."""

    label: str
    index: int
    payload_hash: bytes
    """Zero for any payload. Without stated decimals, a payload may choose the asset, and so the scale."""
    decimals: int
    policy: Address | None = None
    checks_meaning: bool = True
    is_connected: bool = True
    is_listed: bool = False
    is_exposed: bool = True
    """True if its policy will get the definition."""


async def check_known_feeds(
    payer: Payer,
    folder: Path | None,
    definition: WorkflowDefinition,
    planned: Sequence[KnownFeed] = (),
    earlier: WorkflowDefinition | None = None,
    declared: Mapping[Location, LiteralDecimals] | None = None,
) -> list[str]:
    """Raise ConfigError if a feed would misread a definition's values, or a needed one would reject them.

    Returns the warnings. `earlier` is a definition with its consumers, and defaults to the latest version that has
    any. `declared` has the decimals that `feeds` in the project file gives existing feeds. Raises ChainError.
    """
    source_id = payer.chain.chain_id
    chain_ids = [source_id, *(other.chain_id for other in payer.network.chains)]
    connected = {
        (at, consumer.account) for (_, at), consumer in consumer_slots(definition, source_id).items()
    }
    listed = _read_listed(folder, chain_ids)
    # A stream's feed without a policy still follows the workflow after it has been disconnected.
    reaches_former = any(
        _is_plain_stream(phase) and decimals_of(phase) is not None for phase in definition.phases
    )
    if not (connected or listed or planned or reaches_former):
        return []
    earlier, former = await _find_former(payer, definition, earlier)
    # A chain that is no longer used matters only to a new feed, whose decimals must match its predecessors'.
    needs_abandoned_chains = bool(planned or reaches_former or connected - former)
    survey = _FeedSurvey(
        payer, folder, definition, earlier, connected, listed, former, declared or {}, list(planned)
    )
    warnings = []
    for chain_id in chain_ids:
        try:
            await survey.check_chain(chain_id, even_if_abandoned=needs_abandoned_chains)
        except ChainError as error:
            if chain_id == source_id:
                raise
            warnings.append(f"The decimals of the feeds on chain {chain_id} were not checked. {error.detail}")
    return warnings + _check_phases(definition, earlier, survey.feeds)


@dataclass(frozen=True, slots=True)
class _FeedSurvey:
    """Reads the known contracts chain by chain, checks each feed by itself, and collects the guarded feeds."""

    payer: Payer
    folder: Path | None
    definition: WorkflowDefinition
    earlier: WorkflowDefinition
    connected: set[Location]
    """The consumers of `definition`."""
    listed: set[Location]
    """The contracts in `addresses.json`."""
    former: set[Location]
    """The consumers of `earlier`."""
    declared: Mapping[Location, LiteralDecimals]
    feeds: list[KnownFeed]
    """The planned feeds, and the guarded feeds that have been read. A later failed read leaves them here."""

    async def check_chain(self, chain_id: int, *, even_if_abandoned: bool) -> None:
        """Check the feeds on one chain. Raises ConfigError or ChainError."""
        kept = {account for at, account in self.connected | self.listed if at == chain_id}
        if not kept and not even_if_abandoned:
            return
        addresses = sorted(kept | {account for at, account in self.former if at == chain_id})
        if not addresses:
            return
        is_source = chain_id == self.payer.chain.chain_id
        literals = read_literal_decimals(self.folder, chain_id, is_source=is_source) if self.folder else {}
        async with open_site(self.payer, chain_id) as site:
            chain = site.target.chain
            contract = load_contract("GuardedStreamFeed")
            used = kept | {await chain.view_or_none(contract, account, "policy") for account in kept}
            for address in addresses:
                literal = self.declared.get((chain_id, address), literals.get(address))
                await self._check_contract(chain, (chain_id, address), used, literal)

    async def _check_contract(
        self, chain: EvmChain, location: Location, used: Collection[Address], literal: LiteralDecimals | None
    ) -> None:
        """Check a contract if it is a feed of the workflow. `used` has the kept contracts and their policies."""
        payer = self.payer
        definition = self.definition
        _, address = location
        feed = await _read_feed(chain, address, payer.address, definition)
        if feed is None:
            slots = consumer_slots(definition, payer.chain.chain_id)
            await _check_unguarded(chain, address, payer.address, definition, slots, literal)
            return
        feed.is_connected = location in self.connected
        feed.is_listed = location in self.listed
        feed.is_exposed = feed.policy in used
        await _check_name(
            payer, chain, feed, definition, self.earlier if location in self.former else definition
        )
        _check_literal(feed.label, feed.decimals, definition.phases[feed.index], literal)
        self.feeds.append(feed)


def _read_listed(folder: Path | None, chain_ids: Sequence[int]) -> set[Location]:
    """Return the contracts that the project's `addresses.json` lists on these chains."""
    if folder is None:
        return set()
    return {(at, account) for at in chain_ids for account in read_addresses(folder, at).values()}


def _check_phases(
    definition: WorkflowDefinition, earlier: WorkflowDefinition, feeds: Sequence[KnownFeed]
) -> list[str]:
    """Compare each phase's decimals with those of its feeds, and return the warnings. Raises ConfigError."""
    warnings = list[str]()
    for index, phase in enumerate(definition.phases):
        before = earlier.phases[index] if index < len(earlier.phases) else phase
        own = [feed for feed in feeds if feed.index == index]
        warnings += _check_decimals(phase, before, own)
    return warnings


async def _find_former(
    payer: Payer, definition: WorkflowDefinition, earlier: WorkflowDefinition | None
) -> tuple[WorkflowDefinition, set[Location]]:
    """Return the definition to compare with, and its consumers. An interrupted run leaves a version without any."""
    slots = {} if earlier is None else consumer_slots(earlier, payer.chain.chain_id)
    if earlier is None:
        async for version in versions_newest_first(payer.chain, payer.address, definition.name):
            if slots := await read_consumers(payer, version):
                earlier = version.definition
                break
            earlier = earlier or version.definition
    return earlier or definition, {(at, consumer.account) for (_, at), consumer in slots.items()}


async def _read_feed(
    chain: EvmChain, address: Address, creator: Address, definition: WorkflowDefinition
) -> KnownFeed | None:
    """Return a guarded feed for one of the definition's phase numbers, or None. A token has `decimals()` too."""
    read = partial(chain.view_or_none, load_contract("GuardedStreamFeed"), address)
    if await read("changePeriod") is None or not await _is_consumer_of(chain, address, creator, definition):
        return None
    values = [await read(view) for view in ("phaseIndex", "payloadHash", "decimals", "policy")]
    if None in values or values[0] >= len(definition.phases):
        return None
    index, payload_hash, decimals, policy = values
    checks = bool(await read("checksMeaning"))
    return KnownFeed(f"{address} on chain {chain.chain_id}", index, payload_hash, decimals, policy, checks)


async def _is_consumer_of(
    chain: EvmChain, address: Address, creator: Address, definition: WorkflowDefinition
) -> bool:
    read = partial(chain.view_or_none, load_contract("StreamFeed"), address)
    identity = await read("workflowCreator"), await read("workflowNameHash")
    return identity == (creator, keccak(definition.name.encode()))


def _check_literal(
    label: str, decimals: int, phase: PhaseDefinition, literal: LiteralDecimals | None
) -> None:
    """Raise ConfigError if the project file's number, the only trace of an unstated scale, is not the feed's.

    On a real network, `deploy contracts` keeps a feed whose arguments have changed.
    """
    if literal is not None and literal.decimals != decimals and decimals_of(phase) is None:
        raise invalid_config_error(
            f"The feed {label} has {decimals} decimals, and {PROJECT} gives {literal.name} {literal.decimals}. "
            f"{phase.name!r} states none, so the feed could misread its values. Restore {decimals} there and in the "
            f"handler. {TO_RESCALE}"
        )


def _is_plain_stream(phase: PhaseDefinition) -> bool:
    return phase.is_stream and stream_format_of(phase.metadata) is StreamFormat.PLAIN


async def _check_unguarded(
    chain: EvmChain,
    address: Address,
    creator: Address,
    definition: WorkflowDefinition,
    slots: Mapping[tuple[PhaseIndex, int], Consumer],
    literal: LiteralDecimals | None,
) -> None:
    """Raise ConfigError if a feed without a policy would get values with other decimals. It follows every version."""
    stated = {
        index: n for index, phase in enumerate(definition.phases) if (n := decimals_of(phase)) is not None
    }
    if literal is not None:
        stated = dict.fromkeys(range(len(definition.phases)), literal.decimals) | stated
    read = partial(chain.view_or_none, load_contract("StreamFeed"), address)
    if not stated or (decimals := await read("decimals")) is None or set(stated.values()) == {decimals}:
        return
    # A token has `decimals()` too, but no `description()`.
    if await read("description") is None or not await _is_consumer_of(chain, address, creator, definition):
        return
    pinned = await read("phaseIndex")
    for index in (index for index in stated if stated[index] != decimals):
        phase = definition.phases[index]
        consumer = slots.get((PhaseIndex(index), chain.chain_id))
        if pinned is None:
            is_read = consumer is not None and consumer.account == address
            remedy = "deploy another feed, and put it in `deliver_to`"
        else:
            is_read = _is_plain_stream(phase) and pinned == index
            remedy = (
                "set `sign_definition=True`, whose values this feed rejects, and deploy a feed with --policy"
            )
        if is_read:
            _check_literal(f"{address} on chain {chain.chain_id}", decimals, phase, literal)
            raise invalid_config_error(
                f"The feed {address} on chain {chain.chain_id} has {decimals} decimals, and {phase.name!r} states "
                f"{stated[index]}. The feed has no policy, so it would misread the values. Write "
                f"`decimals={decimals}`, or {remedy}."
            )


async def _check_name(
    payer: Payer,
    chain: EvmChain,
    feed: KnownFeed,
    definition: WorkflowDefinition,
    earlier: WorkflowDefinition,
) -> None:
    index = feed.index
    phase = definition.phases[feed.index]
    if feed.policy is None or not (feed.is_connected or (feed.is_listed and has_meaning(phase))):
        return
    policy = TrustPolicy(chain, feed.policy)
    objection = await objection_to_meanings(payer.chain, [payer.address], policy, definition, [index])
    # No policy records the name of a result without decimals.
    if not objection and index < len(earlier.phases) and earlier.phases[index].name != phase.name:
        objection = describe_rename(index, earlier.phases[index].name, phase.name)
    if objection:
        raise invalid_config_error(f"The feed {feed.label} cannot follow this version: {objection}.")


def _check_decimals(
    phase: PhaseDefinition, before: PhaseDefinition, feeds: Sequence[KnownFeed]
) -> Iterable[str]:
    """Yield the warnings about the feeds of one phase number. Raises ConfigError."""
    if (stated := decimals_of(phase)) is None:
        readers = [feed for feed in feeds if feed.is_connected or before.name == phase.name]
        for first, second in combinations(readers, 2):
            payloads = set(filter(any, (first.payload_hash, second.payload_hash)))
            if first.decimals != second.decimals and len(payloads) <= 1:
                raise invalid_config_error(
                    f"The feed {first.label} has {first.decimals} decimals, and the feed {second.label} has "
                    f"{second.decimals} decimals. {phase.name!r} states none, so one of them would misread its values. "
                    f"Restore the decimals. {TO_RESCALE}"
                )
        # No comparison can see a handler's own scaling, so every such version gets the warning.
        for decimals in sorted({feed.decimals for feed in readers}):
            yield (
                f"{phase.name!r} states no decimals, so nothing checks that its values have the {decimals} of its "
                f"feeds. Give the phase `decimals={decimals}`, and return a Decimal."
            )
        return
    is_adopted = before.name == phase.name and decimals_of(before) is None
    for feed in (feed for feed in feeds if feed.is_exposed and feed.decimals != stated):
        conflict = f"The feed {feed.label} has {feed.decimals} decimals, and {phase.name!r} states {stated}"
        if is_adopted or not feed.checks_meaning:
            raise invalid_config_error(
                f"{conflict}. The feed, its policy or the previous version records no decimals, so values could be "
                f"misread. Write `decimals={feed.decimals}`. {TO_RESCALE}"
            )
        if feed.is_connected or (feed.is_listed and all(other.decimals != stated for other in feeds)):
            raise invalid_config_error(
                f"{conflict}, so the feed will reject this version's values. Restore the decimals, or deploy a "
                "successor: add a declared feed to `replaces`, or delete the address from addresses.json and run "
                "`hourglass deploy contracts`."
            )
        yield f"{conflict}, so the feed will reject this version's values. Move its readers."
    if is_adopted and any(not feed.is_connected and feed.is_listed for feed in feeds):
        yield (
            f"The earlier versions of {phase.name!r} state no decimals. If their values did not have {stated}, "
            "deploy a new policy and new feeds first."
        )
