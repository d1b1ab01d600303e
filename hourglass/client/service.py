"""The client's methods that set up a service: its schedules, trust policies and feeds, and that close it."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.fees.tokens import ETHER
from hourglass.client.execution import resolve_phase_index
from hourglass.operations.closing.outcome import Closing
from hourglass.operations.feeds.bounds import parse_bound_options, parse_period
from hourglass.operations.feeds.decimals import DEFAULT_DECIMALS
from hourglass.operations.feeds.policy import PolicyTerms, deploy_trust_policy
from hourglass.operations.feeds.site import DeployedContract, open_site
from hourglass.operations.feeds.stream_feeds import DEFAULT_MAX_AGE_S, FeedOptions, deploy_guarded_feed
from hourglass.operations.payer import Payer
from hourglass.operations.schedules.account import open_schedule_account
from hourglass.operations.schedules.creating import ScheduleCreator, WorkflowStartRules
from hourglass.operations.schedules.limit_options import parse_limits
from hourglass.settings.doubts import explain_bare_duration
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding.value_codecs import Struct, payload_bytes
from hourglass.workflow.identifiers import Address
from hourglass.workflow.percentages import parse_threshold
from hourglass.workflow.phase_arguments import Duration

MAX_DECIMALS = 255
MAX_GAS_PRICE_GWEI = 10**10
"""A schedule stores its maximum gas price as a uint64 of wei."""


@dataclass(frozen=True, slots=True)
class DeployedSchedule:
    """A schedule that was created, or an identical schedule that already existed."""

    address: Address
    """The address that `hourglass schedule show`, `pause` and `delete` take."""
    trigger: str
    """A description of what starts the executions, such as "5m"."""
    is_new: bool
    """False if the schedule already existed. It then got no deposit, and kept its limits."""
    balance_wei: int
    """The schedule's remaining deposit."""


class ServiceMethods(ABC):
    """The part of `Client` that creates schedules, deploys policies and feeds, and closes services."""

    @property
    @abstractmethod
    def _payer(self) -> Payer: ...

    @abstractmethod
    async def _require_registered(self, workflow: Workflow, creator: str | None) -> RegisteredWorkflow: ...

    async def create_schedules(
        self,
        workflow: Workflow,
        *,
        deposit: str,
        per_day: str | None = None,
        max_gas_price_gwei: float | None = None,
        renewal_deposit: str | None = None,
        creator: str | None = None,
    ) -> list[DeployedSchedule]:
        """Create the schedules that a workflow declares with `every`, `on_event` and `after`.

        A schedule starts the workflow's latest version until its deposit is used up. If the account already has an
        identical schedule that is active and funded, that schedule is reused, so a second call pays nothing. As with
        `hourglass schedule create`, the creator's schedules are also authorized as starters for its consumers.

        Args:
            workflow: The workflow. Its definition must match the latest registered version.
            deposit: The ether to deposit in each new schedule for fees and gas, such as "0.5".
            per_day: The maximum ether that each schedule spends per day (UTC). Defaults to a tenth of the deposit,
                but at least a busy day on a network with fees, or for a stream with `until`.
            max_gas_price_gwei: The maximum gas price of a start. Defaults to the network file's `max_fee_gwei`.
            renewal_deposit: For a workflow that has only streams, the ether for the account that replaces a stream
                whose operator table is rejected. It is paid with a new timed schedule, or if that account is new.
            creator: The address that registered the workflow. Defaults to the client's account.

        Returns:
            The timed schedules in the order of their declaration, followed by those for events and for results.

        Raises:
            ConfigError: The client is read-only or not from `from_network`, the workflow declares no schedule or does
                not match the registered version, an amount is invalid, or the account cannot pay the deposits.
            ChainError: An RPC request or a transaction failed. Call the method again to continue.

        Example:
            ```python
            oracle.every("5m", payload=b"ETH/USD")
            (schedule,) = await client.create_schedules(oracle, deposit="0.5")
            ```
        """
        payer = self._payer
        starts = WorkflowStartRules.from_workflow(workflow)
        if not starts:
            raise invalid_config_error(
                f"{workflow.name!r} declares no schedule: call its `every` method first."
            )
        if payer.network.chain.schedules is None:
            raise invalid_config_error(
                "The client lacks the address of the Schedules contract: use `Client.from_network` with a file that "
                "has `chain.schedules`."
            )
        if max_gas_price_gwei is not None and not 0 < max_gas_price_gwei <= MAX_GAS_PRICE_GWEI:
            raise invalid_config_error(
                f"`max_gas_price_gwei` is {max_gas_price_gwei}: expected more than 0, up to {MAX_GAS_PRICE_GWEI:,}."
            )
        terms = parse_limits(payer.network, deposit, per_day, max_gas_price_gwei)
        renewal_wei = ETHER.parse_amount(renewal_deposit or "0", "`renewal_deposit`")
        registered = await self._require_registered(workflow, creator)
        schedules = ScheduleCreator(
            await open_schedule_account(payer), registered.creator, workflow.name, *terms
        )
        created = await schedules.create(starts, renewal_deposit_wei=renewal_wei)
        return [
            DeployedSchedule(
                schedule.address, schedule.overview.starts, schedule.is_new, schedule.overview.balance_wei
            )
            for schedule in created
        ]

    async def close_service(self, *workflows: Workflow | str, dry_run: bool = False) -> Closing:
        """Stop workflows on every chain, and return their money, as `hourglass release close` does.

        Ends their schedules, cancels their running executions, and withdraws every deposit and refund. Money that the
        account's other services share stays. Call the method again at `collect_at`, or after an interruption.

        Args:
            *workflows: The account's workflows, or their names. Defaults to the current project's workflows.
            dry_run: Only make the plan, and send nothing.

        Returns:
            What was returned, is pending or stays. Check its `failures`, because an error on one chain does not stop
            the others.

        Raises:
            ConfigError: The client is read-only or not from `from_network`, or a workflow is not registered.
            ChainError: The source chain cannot be read.

        Example:
            ```python
            closing = await client.close_service(oracle)
            print(closing.pending, closing.collect_at)
            ```
        """
        from hourglass.operations.closing.service import close_workflows

        names = [workflow if isinstance(workflow, str) else workflow.name for workflow in workflows]
        return await close_workflows(self._payer, names, dry_run=dry_run)

    async def deploy_policy(
        self,
        workflow: Workflow,
        *,
        owner: str | Address,
        delay: Duration,
        threshold: str | None = None,
        proposer: str | Address | None = None,
        starters: Sequence[str | Address] = (),
        allow_trigger_sources: bool = False,
        chain: int | None = None,
        creator: str | None = None,
    ) -> DeployedContract:
        """Deploy a trust policy that trusts a workflow's latest version now, and later versions after a delay.

        The rules are immutable. Later versions must use the same operator sets, and at least this version's lowest
        threshold and required stake. The address depends on the arguments and on the version's definition, so a second
        call deploys another policy only if one of them has changed. `hourglass deploy policy` has more options.

        Args:
            workflow: The workflow. Its definition must match the latest registered version.
            owner: The account that manages the policy's proposer and starters. Use a multisig or a timelock.
            delay: The time from a version's proposal to its admission, in which the guardian can veto, such as "2d".
            threshold: The lowest threshold of any phase, such as "60%". Defaults to the workflow's lowest.
            proposer: The account that may propose versions. Defaults to the creator. On a destination chain, it is
                required if the creator is a contract, because someone else may control that address there.
            starters: The only accounts and schedules whose executions are accepted. By default, the creator decides.
            allow_trigger_sources: Admit phases that the creator's trigger sources fire.
            chain: The ID of a destination chain in the network file. Defaults to the state machine's chain.
            creator: The address that registered the workflow. Defaults to the client's account.

        Returns:
            The policy, whose address `deploy_feed` takes.

        Raises:
            ValueError: An address is malformed.
            DefinitionError: The threshold is malformed.
            ConfigError: The client is read-only or lacks `deliveries`, the network has no guard, or the workflow does
                not match the registered version or breaks the policy's rules.
            ChainError: An RPC request or the transaction failed.

        Example:
            ```python
            policy = await client.deploy_policy(oracle, owner=safe_address, delay="2d")
            ```
        """
        terms = PolicyTerms(
            owner=Address.parse(owner),
            delay_s=parse_period(delay, "`delay`"),
            threshold=None if threshold is None else parse_threshold(threshold, "`threshold`"),
            proposer=None if proposer is None else Address.parse(proposer),
            starters=tuple(map(Address.parse, starters)),
            allows_trigger_sources=allow_trigger_sources,
        )
        payer = self._payer
        registered = await self._require_registered(workflow, creator)
        if payer.network.chain.deliveries is None:
            raise invalid_config_error("Pass the address of the Deliveries contract as `deliveries`.")
        async with open_site(payer, chain) as site:
            deployed, _ = await deploy_trust_policy(site, registered, terms)
            return deployed

    async def deploy_feed(
        self,
        workflow: Workflow,
        phase: Phase[Any],
        *,
        policy: str | Address,
        payload: bytes | Struct = b"",
        decimals: int = DEFAULT_DECIMALS,
        description: str = "",
        max_change: str | None = None,
        max_age: Duration | None = None,
        stale_after: Duration | None = None,
        allow_non_positive: bool = False,
        min_stake: int | None = None,
        connect: bool = False,
        chain: int | None = None,
        creator: str | None = None,
    ) -> DeployedContract:
        """Deploy a feed for a phase's values, behind a trust policy and its guard.

        The phase selects the contract. A stream gets a `GuardedStreamFeed`, and needs `sign_definition=True`. A keyed
        stream gets a `KeyedFeed`. Any other phase must return an int, and gets a `GuardedPriceFeed`, which receives
        results once it is connected or named in `deliver_to`. An identical feed that already exists is reused.

        Args:
            workflow: The workflow. Its definition must match the latest registered version.
            phase: The phase whose values the feed accepts.
            policy: The address of a trust policy for this workflow on the feed's chain, as from `deploy_policy`.
            payload: The only payload whose executions the feed accepts.
            decimals: The number of decimals in the value, if the phase states none.
            description: The feed's description, such as "ETH / USD". Defaults to the workflow's name. A keyed feed has
                none.
            max_change: The largest move of the price per period, such as "10%/1h". By default, there is no limit.
                A larger move halts the feed, which also blocks liquidations: at 10%, for up to 8 periods after a fall
                by half.
            max_age: The age above which the feed rejects a value. Defaults to 60 s for a stream, and otherwise to a
                day after the phase's timeout.
            stale_after: The age at which reads of the stored price revert. By default, they never do.
            allow_non_positive: Accept zero and negative values.
            min_stake: For a stream, the least total stake of an operator table that the feed accepts. Defaults to the
                phase's `required_stake`. Without one, it is half of the current stake, so a call after a change of
                stake deploys another feed.
            connect: Make the feed the phase's consumer in the latest version, in place of its current consumer on that
                chain. Only the creator can do this. The next registration follows `deliver_to` again.
            chain: The ID of a destination chain in the network file. Defaults to the state machine's chain.
            creator: The address that registered the workflow. Defaults to the client's account.

        Returns:
            The feed.

        Raises:
            ValueError: An address is malformed.
            ConfigError: The client is read-only, an argument is invalid, the workflow does not match the registered
                version, no feed fits the phase, or the policy is for another workflow or forbids the feed's quorum.
            ChainError: An RPC request or a transaction failed.

        Example:
            ```python
            feed = await client.deploy_feed(oracle, price, policy=policy.address, max_change="10%/1h", connect=True)
            ```
        """
        if not 0 <= decimals <= MAX_DECIMALS:
            raise invalid_config_error(f"`decimals` is {decimals}: expected 0 to {MAX_DECIMALS}.")
        index = resolve_phase_index(workflow, phase)
        address = Address.parse(policy)
        accepted = payload_bytes(payload)
        max_age_s = None if max_age is None else parse_period(max_age, "`max_age`")
        for name, given in (("max_change", max_change), ("max_age", max_age), ("stale_after", stale_after)):
            if isinstance(given, str) and (problem := explain_bare_duration(given)):
                self._payer.progress.warn(f"`{name}` {problem}.")
        payer = self._payer
        registered = await self._require_registered(workflow, creator)
        definition = registered.definition.phases[index]
        default_age_s = DEFAULT_MAX_AGE_S if definition.is_stream else 0
        if not definition.is_stream and phase.result_type.python_type is not int:
            raise invalid_config_error(
                f"A feed needs a stream or an int, and {phase.name!r} returns neither."
            )
        if min_stake is not None and not (definition.is_stream and min_stake > 0):
            raise invalid_config_error(
                f"`min_stake` is {min_stake}: expected a positive number, and only for a stream. For other phases, set "
                "`required_stake`."
            )
        async with open_site(payer, chain) as site:
            options = FeedOptions(
                payload=accepted,
                decimals=decimals,
                policy=address,
                bounds=parse_bound_options(
                    max_change, stale_after, allow_non_positive, max_age_s or default_age_s
                ),
                connects=connect,
                description=description,
                min_stake=min_stake,
            )
            return await deploy_guarded_feed(site, registered, index, options)
