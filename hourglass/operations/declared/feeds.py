"""Plans the declared feeds and their trust policies, and refuses a change that a deployed contract cannot follow."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.local_networks import is_local_network
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.trust_policy import (
    TrustPolicy,
    describe_forbidden_reporters,
    policy_at,
    policy_of,
)
from hourglass.operations.declared.connected import describe_late_updates
from hourglass.operations.declared.feed import DeclaredFeed
from hourglass.operations.declared.feed_kinds import (
    FeedDesign,
    describe_halts,
    describe_rules,
    describe_terms,
    design_feed,
    find_differences,
    naming_settings,
    require_stake,
)
from hourglass.operations.declared.plan import FeedAddress, Plan, Step
from hourglass.operations.feeds.consumers import connect_consumer
from hourglass.operations.feeds.decimals import check_meaning
from hourglass.operations.feeds.policy import (
    PolicyTerms,
    check_rules,
    choose_rules,
    deploy_trust_policy,
    require_guard,
)
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.feeds.stream_feeds import deploy_guarded_feed, expiry_warning
from hourglass.operations.feeds.verifiers import find_verifier, require_verifier
from hourglass.operations.policies.finding import project_policies
from hourglass.operations.policies.meanings import has_meaning
from hourglass.operations.project.policies import require_separate_owner
from hourglass.operations.project.policy_terms import require_no_relaxation
from hourglass.operations.project.settings import ProjectConfig
from hourglass.operations.project.tiny_stakes import require_plausible_stake
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId
from hourglass.workflow.streams.series import decode_continuous_metadata


@dataclass(slots=True)
class PolicyPlanner:
    """Plans one policy on one chain, with the feeds that use it."""

    plan: Plan
    project: ProjectConfig
    folder: Path
    name: str
    site: DeploymentSite
    version: RegisteredWorkflow
    """The version that the release has or will have. Steps run only in a plan that is made after the registration."""
    address: Address | None = None

    @property
    def _chain_id(self) -> int:
        return self.site.target.chain.chain_id

    async def add_steps(self, feeds: Sequence[DeclaredFeed]) -> None:
        """Add the steps for what is missing. Raises ConfigError or ChainError."""
        chain = self.site.target.chain
        # A feed is connected on the source chain, so a Safe may not have deployed it on its own chain yet.
        deployed = [feed for feed in feeds if feed.address and await chain.has_code(feed.address)]
        if listed := project_policies(self._chain_id, self.folder).get(self.name):
            self.address = None if await policy_at(chain, listed) is None else listed
        is_listed = self.address is not None
        for feed in deployed:
            with naming_settings(f"feeds.{feed.name}"):
                await self._check_feed(feed, is_listed=is_listed)
        with naming_settings(f"policies.{self.name}"):
            if self.address is None:
                await self._plan_policy()
            # `hourglass dev` replaces a listed policy's delay and owner.
            elif not (is_listed and await is_local_network(self.site.source.chain)):
                await self._check_policy(TrustPolicy(chain, self.address), deployed)
        for feed in feeds:
            with naming_settings(f"feeds.{feed.name}"):
                if feed not in deployed:
                    await self._plan_feed(feed)
                if warning := describe_late_updates(feed, self.version.definition.phases[feed.phase]):
                    self.plan.warn(warning)

    async def _terms(self) -> PolicyTerms:
        config = self.project.policies[self.name]
        target = self.site.target
        if self._chain_id in self.project.owners:
            owner = Address.parse(self.project.owners[self._chain_id])
        else:
            guard = await require_guard(target, self.site.destination_id)
            (owner,) = await target.chain.view(load_contract("Guard"), guard, "owner")
        return PolicyTerms(
            owner=owner,
            delay_s=config.delay,
            operator_sets=[OperatorSetId(self.version.avs, number) for number in config.operator_sets or ()],
            threshold=config.min_threshold,
            min_stake=config.min_stake,
            # The creator sends this deployment on the policy's chain, so it controls its address there.
            proposer=target.address,
            # Nobody starts executions from the zero address. Listing it takes the choice of starters from the creator.
            starters=[ZERO_ADDRESS] if config.list_starters else [],
            allows_trigger_sources=config.allow_trigger_sources,
        )

    async def _plan_policy(self) -> None:
        terms = await self._terms()
        target = self.site.target
        is_local = await is_local_network(self.site.source.chain)
        definition = self.version.definition
        latest = await self.site.source.chain.latest_workflow(self.version.creator, definition.name)
        require_no_relaxation(self.project.policies[self.name], definition, latest)
        rules = choose_rules(terms, self.version)
        check_rules(rules, self.version)
        await require_guard(target, self.site.destination_id)
        if terms.min_stake is None and not rules.min_stake and not is_local:
            raise invalid_config_error(
                "A phase has no `required_stake`, so operators with little stake could certify its results. Set it "
                'for every phase, as in `Workflow(…, required_stake="100 ether")`. To accept any stake, give the '
                "policy `min_stake: 0`."
            )
        # Earlier releases accepted a tiny stake beside `operator_sets`.
        if self.project.policies[self.name].follows_workflow and not is_local:
            require_plausible_stake(rules.min_stake, self.project.policies[self.name])
        if not is_local:
            await require_separate_owner(target.chain, terms.owner, target.address)
        if terms.owner != target.address and not await target.chain.has_code(terms.owner):
            self.plan.warn(
                f"{terms.owner} will own the policy {self.name} on chain {self._chain_id}, and is no contract "
                "there. If it is a Safe or a timelock, deploy it on that chain first."
            )

        async def deploy() -> None:
            deployed, _ = await deploy_trust_policy(self.site, self.version, terms, must_trust=True)
            self.address = deployed.address

        immutable = describe_rules(rules) | {"overlap": exact_duration(rules.overlap_s)}
        text = (
            f"Deploy the policy {self.name}, which trusts this release of {self.version.definition.name} at once. "
            f"Owner {terms.owner}, proposer {terms.proposer}. Immutable: "
            f"{', '.join(f'{name} {value}' for name, value in immutable.items())}, "
            f"list_starters {str(bool(terms.starters)).lower()}."
        )
        if terms.starters:
            text += (
                " Its feeds accept no value until its owner lists each schedule, and the renewal account, with "
                "`hourglass policy allow-starter`."
            )
        self.plan.steps.append(Step(self._chain_id, text, deploy))

    async def _check_policy(self, policy: TrustPolicy, feeds: Sequence[DeclaredFeed]) -> None:
        terms = await self._terms()
        state = await policy.state()
        # An omitted term is the deployed policy's own. It constrains the workflow, and does not follow it.
        terms = replace(
            terms,
            operator_sets=terms.operator_sets or state.rules.operator_sets,
            threshold=terms.threshold or state.rules.min_threshold,
            min_stake=state.rules.min_stake if terms.min_stake is None else terms.min_stake,
        )
        wanted = describe_rules(choose_rules(terms, self.version))
        actual = describe_rules(state.rules)
        if differences := [
            f"`{name}` is {value} here and {actual[name]} there"
            for name, value in wanted.items()
            if value != actual[name]
        ]:
            raise _immutable_error(f"Policy {policy}", differences, feeds)
        if self._chain_id in self.project.owners and terms.owner != state.owner:
            raise invalid_config_error(
                f"`owners` names {terms.owner}, but {state.owner} owns policy {policy}. Only that account can "
                "transfer the policy. Until it has, restore the entry."
            )
        if terms.starters and not await policy.read_one("listsStarters"):
            raise invalid_config_error(
                f"Policy {policy} lists no starters. Its owner {state.owner} must run `hourglass policy "
                "allow-starter` first. Until then, remove `list_starters`."
            )

    async def _check_feed(self, feed: DeclaredFeed, *, is_listed: bool) -> None:
        assert feed.address is not None
        chain = self.site.target.chain
        source = self.site.source.chain
        design = await design_feed(source, feed.config, self.version, feed.phase, is_new=False)
        subject = f"The feed {feed.address} on chain {feed.chain_id}"
        if (policy := await policy_of(chain, feed.address)) is None:
            raise _immutable_error(subject, ["it has no trust policy"], [feed])
        differences = await find_differences(chain, design.contract, feed.address, design.terms)
        self.address = self.address or policy.address
        if policy.address != self.address and is_listed and not differences:
            # In earlier releases, `hourglass deploy contracts` deployed a second copy of a published policy.
            raise invalid_config_error(
                f"{subject} has the policy {policy.address}, but addresses.json lists {self.address} as {self.name}, "
                f"for example after `hourglass deploy contracts`. To keep the feed, delete {self.name} from "
                f'addresses.json on that chain. To deploy a successor instead, add "{feed.address}" to `replaces`.'
            )
        if policy.address != self.address:
            differences.append(f"its policy is {policy.address}, and {self.name} is {self.address}")
        phase = self.version.definition.phases[feed.phase]
        threshold = await chain.view_or_none(load_contract("GuardedStreamFeed"), feed.address, "threshold")
        if (threshold is not None) != phase.is_stream:
            differences = [f"it is not a {design.contract}"]
        elif threshold is not None and threshold > phase.consensus_threshold:
            differences.append(f"it needs a threshold of {threshold / 100:g}%, and the phase has less")
        if differences:
            raise _immutable_error(subject, differences, [feed])
        self.plan.feeds.append(FeedAddress(feed.name, feed.chain_id, feed.address, policy.address))
        latest = await self.site.source.chain.latest_workflow(self.version.creator, feed.workflow)
        if latest is not None and any(map(_is_pushed, latest.definition.phases[feed.phase : feed.phase + 1])):
            self._warn_unless_pushed(feed)
        if phase.is_stream:
            (age_s,) = await chain.view(load_contract(design.contract), feed.address, "maxTableAge")
            await self._warn_about_table_age(feed, age_s)

    async def _warn_about_table_age(self, feed: DeclaredFeed, age_s: int) -> None:
        """Warn if the release's executions outlast the operator tables that an existing feed accepts."""
        source = self.site.source.chain
        phase = self.version.definition.phases[feed.phase]
        state = await operator_set_state(source, self.version.operator_set(feed.phase), with_members=False)
        if warning := expiry_warning(age_s, phase, state, (await source.head()).timestamp):
            self.plan.warn(f"{feed.name} on chain {feed.chain_id}: {warning}")

    def _warn_unless_pushed(self, feed: DeclaredFeed) -> None:
        phase = self.version.definition.phases[feed.phase]
        if phase.is_stream and not _is_pushed(phase):
            self.plan.warn(
                f"{phase.name!r} has no `deliver_when`, so aggregators will not update the feed {feed.name}. Its "
                "readers must submit the values."
            )

    async def _check_deployment(self, feed: DeclaredFeed, design: FeedDesign) -> None:
        """Raise ConfigError if the feed's constructor would revert, because the deployment follows the registration."""
        chain = self.site.target.chain
        if self.address is None:
            rules = choose_rules(await self._terms(), self.version)
        else:
            policy = TrustPolicy(chain, self.address)
            rules = (await policy.state()).rules
            # The proposal checks the other phases.
            if not has_meaning(self.version.definition.phases[feed.phase]):
                await check_meaning(self.site, policy, self.version, feed.phase)
        if not self.version.definition.phases[feed.phase].is_stream:
            deliveries = await self.site.deliveries()
            if quorum := await describe_forbidden_reporters(chain, deliveries.address, rules):
                raise invalid_config_error(
                    f"On chain {feed.chain_id}, the policy {self.name} does not allow {quorum}. That quorum alone "
                    "vouches for every result there. Let the policy's `operator_sets`, `threshold` and `min_stake` "
                    "allow it, or list only the other chains in the feed's `chains`."
                )
            return
        verifier, _ = await find_verifier(self.site.source.chain, *self.version.operator_set(feed.phase))
        await require_verifier(chain, verifier)
        min_stake = next(term.value for term in design.terms if term.setting == "min_stake")
        require_stake(min_stake, self.name, rules.min_stake)

    async def _plan_feed(self, feed: DeclaredFeed) -> None:
        design = await design_feed(self.site.source.chain, feed.config, self.version, feed.phase, is_new=True)
        await self._check_deployment(feed, design)
        if design.warning:
            self.plan.warn(f"{feed.name} on chain {feed.chain_id}: {design.warning}")
        self._warn_unless_pushed(feed)

        async def deploy() -> None:
            assert self.address is not None
            options = replace(design.options, policy=self.address)
            with naming_settings(f"feeds.{feed.name}"):
                feed.address = (
                    await deploy_guarded_feed(self.site, self.version, feed.phase, options)
                ).address
            if str(feed.address) in feed.config.replaces:
                self.site.source.progress.warn(
                    f"{feed.address} on chain {feed.chain_id} is its own successor, because none of its terms has "
                    f"changed. Remove it from `feeds.{feed.name}.replaces`, or the next release will abandon it."
                )
            await connect_consumer(self.site.source, self.version, feed.phase, feed.consumer)
            self.plan.feeds.append(FeedAddress(feed.name, feed.chain_id, feed.address, self.address))

        text = (
            f"Deploy and connect the feed {feed.name}, a {design.contract} with the policy {self.name}. "
            f"Immutable: {describe_terms(design.terms)}. {describe_halts(design.terms)}"
        ).rstrip()
        self.plan.steps.append(Step(feed.chain_id, text, deploy))


def _is_pushed(phase: PhaseDefinition) -> bool:
    """Return True if the phase is a stream whose feeds aggregators update."""
    return phase.is_stream and decode_continuous_metadata(phase.metadata).deliver_when is not None


def _immutable_error(subject: str, differences: Sequence[str], feeds: Sequence[DeclaredFeed]) -> ConfigError:
    addresses = ", ".join(f'"{feed.address}"' for feed in feeds)
    remedy = (
        f"To deploy a successor, to which consumers must then move, add {addresses} to the feed's `replaces`."
        if feeds
        else "To deploy a successor, delete the policy's address from addresses.json."
    )
    return invalid_config_error(
        f"{subject} is immutable, and differs from the project: {'; '.join(differences)}. Undo the change. {remedy}"
    )
