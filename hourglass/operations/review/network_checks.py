"""The network checks of `hourglass workflow validate`: operator sets, roles, prices, and simulated calls."""

from dataclasses import dataclass, replace
from functools import partial

from hourglass.certificate.digests import workflow_id
from hourglass.certificate.ecdsa_table import EcdsaOperatorTable
from hourglass.certificate.operator_set_checks import check_operator_sets
from hourglass.chain.calls import Call, ExecuteWorkflow, FeeQuote, RegisterWorkflow, StoreHashesOnly
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.registration import NO_WORKFLOW
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.at_cost import AtCostVault, PayerAccount
from hourglass.chain.fees.tokens import ETHER, Currency, balance_of, build_approval_calls, read_currency
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.tables.operator_sets import latest_table_info, operator_set_state
from hourglass.chain.transactions.measured_gas import (
    OWN_NON_SIGNER_GAS,
    STORE_HASHES,
    execution_gas,
    non_signer_gas,
    submission_gas,
)
from hourglass.chain.transactions.simulation import simulate
from hourglass.chain.transactions.storage_costs import (
    AMSTERDAM,
    StoragePrices,
    read_storage_prices_or_default,
)
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.costs.executions import Tariff
from hourglass.extensions.delivery.contracts.consumers import build_set_consumer_call
from hourglass.extensions.delivery.contracts.measured_gas import DELIVER, SET_CONSUMER
from hourglass.extensions.fees.earlier.meter import StreamMeter
from hourglass.operations.review.approver_checks import check_approvers
from hourglass.operations.review.forecast import ABSENCE_GAS
from hourglass.operations.review.timing_checks import check_skips, check_timeouts
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import Address, OperatorSetId, WorkflowId
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.streams.series import sends_calls

GAS_RULE = "gas_cap"
PAUSE_RULE = "EnforcedPause"
FUNDS_RULE = "fees"
EMPTY_PAYLOAD = b""
"""The payload that is assumed when estimating prices and gas."""


@dataclass(frozen=True, slots=True)
class Prices:
    """The fee vault's prices for registering and executing a workflow."""

    currency: Currency
    register: int
    execute: int
    tariff: Tariff
    """If the tariff has `terms`, `execute` includes a deposit for gas."""


@dataclass(frozen=True, slots=True)
class Costs:
    """The estimated gas and fees for registering and executing a workflow. None means unknown."""

    register_gas: int | None = None
    consumers_gas: int | None = None
    """The gas to set the consumers after registration, or 0 if there are no consumers."""
    hashes_gas: int | None = None
    """The gas to enable hash-only result storage, or 0 if no phase uses it."""
    execute_gas: int | None = None
    prices: Prices | None = None
    """The fee vault's prices, or None if there is no fee vault."""


@dataclass(frozen=True, slots=True)
class RegistrationReview:
    """The findings and cost estimates from checking a workflow definition against a network."""

    findings: tuple[Finding, ...]
    operator_sets: tuple[OperatorSetId, ...]
    """The operator set of each phase."""
    submission_gas: tuple[int, ...]
    """The measured gas to submit each phase's result."""
    delivery_gas: int
    """The measured gas to deliver a result, excluding the gas that the consumer uses."""
    costs: Costs
    tariff: Tariff | None = None
    """The prices for estimating a month, or None if the fee vault's prices are unknown."""
    gas_fees: FeeQuote | None = None
    """The chain's gas fees, if the vault charges gas at cost."""
    account: PayerAccount | None = None
    """The creator's balance and budget in such a vault."""
    can_sponsor_schedules: bool = True
    """False if the network's schedules cannot spend that balance."""
    others_day_wei: int = 0
    """The amount that the creator's other workflows take from that balance in a day."""
    absences_gas: int = ABSENCE_GAS


@dataclass(frozen=True, slots=True)
class PlannedRegistration:
    """A workflow definition, with the account and the chain for its planned registration."""

    chain: EvmChain
    definition: WorkflowDefinition
    triggers: tuple[Address, ...]
    creator: Address | None
    deliveries: Address | None = None
    """The address of the Deliveries contract, if one is needed."""
    confirmations: int = 0
    """The network file's `chain.confirmations`."""

    async def review(self) -> RegistrationReview:
        """Check operator sets, approvers, timeouts and roles, and simulate the registration. Raises ChainError."""
        sets = await operator_sets_of(self.chain, self.definition)
        phases = self.definition.phases
        known = {}
        causes = []
        for operator_set in dict.fromkeys(sets):
            try:
                known[operator_set] = await operator_set_state(self.chain, operator_set)
            except ChainError as error:
                if error.reason is not Reason.TABLE_UNAVAILABLE:
                    raise
                # A registration does not need the members.
                known[operator_set] = await operator_set_state(self.chain, operator_set, with_members=False)
                causes.append(Finding(Severity.WARNING, error.reason.code, str(error)))
        head = await self.chain.head()
        findings = [
            *causes,
            *check_operator_sets(
                self.definition, [known[operator_set] for operator_set in sets], head.timestamp
            ),
        ]
        findings += await check_approvers(self.chain, self.definition)
        findings += await check_timeouts(self.chain, self.definition, self.confirmations)
        findings += await check_skips(self.chain, self.definition)
        prices = await read_storage_prices_or_default(self.chain.rpc)
        vault = await FeeVault.find(self.chain)
        costs = Costs()
        if self.creator is None:
            text = "The registering account is unknown: set `key` in the network file, or use --creator."
            findings.append(Finding(Severity.WARNING, "no_creator", text))
        else:
            findings += [await self._check_creator_role(self.creator), *await self._check_paused()]
            simulation_errors, costs = await _Simulation(self, self.creator, vault, prices).run()
            findings += [
                finding
                for finding in simulation_errors
                if finding.rule not in {known.rule for known in findings}
            ]
        settles = costs.prices is not None and costs.prices.execute > 0
        gas = []
        for index, phase_set in enumerate(sets):
            starts = sum(index in phase.dependencies for phase in phases)
            table = known[phase_set].table
            ecdsa_signers = len(table.operators) if isinstance(table, EcdsaOperatorTable) else 0
            gas.append(submission_gas(prices, starts, settles, ecdsa_signers))
        tariff = Tariff(prices, has_vault=False) if vault is None else None
        at_cost = await AtCostVault.current(self.chain)
        gas_fees = None
        account = None
        if (quoted := costs.prices) is not None:
            tariff = quoted.tariff
        if at_cost is not None:
            tariff = tariff or Tariff.at_cost(await at_cost.terms(), prices)
            gas_fees = await self.chain.fees()
            account = None if self.creator is None else await at_cost.account(self.creator)
        delivery_gas = DELIVER.gas_at_prices(prices)
        review = RegistrationReview(
            tuple(findings), sets, tuple(gas), delivery_gas, costs, tariff, gas_fees, account
        )
        return replace(review, absences_gas=await read_absences_gas(self.chain, self.definition))

    async def find_lasting_error(self, creator: Address) -> Finding | None:
        """Return why the registration would revert, or None. Raises ChainError.

        A pause and a lack of funds are ignored, because both can end while a trust policy's delay runs.
        """
        if (role := await self._check_creator_role(creator)).severity is Severity.ERROR:
            return role
        vault = await FeeVault.find(self.chain)
        prices = await read_storage_prices_or_default(self.chain.rpc)
        errors, costs = await _Simulation(self, creator, vault, prices).run()
        if costs.register_gas is not None:
            return next((error for error in errors if error.rule == GAS_RULE), None)
        return next((error for error in errors if error.rule not in (PAUSE_RULE, FUNDS_RULE)), None)

    async def _check_creator_role(self, creator: Address) -> Finding:
        machine = self.chain.machine
        address = self.chain.state_machine
        (role,) = await self.chain.view(machine, address, "WORKFLOW_CREATOR_ROLE")
        (has_role,) = await self.chain.view(machine, address, "hasRole", role, str(creator))
        if has_role:
            return Finding(Severity.FINE, "creator", f"{creator} may register workflows.")
        text = (
            f"{creator} lacks WORKFLOW_CREATOR_ROLE: ask the state machine's admin to call "
            "`authorizeWorkflowCreator`."
        )
        return Finding(Severity.ERROR, "AccessControlUnauthorizedAccount", text)

    async def _check_paused(self) -> tuple[Finding, ...]:
        (paused,) = await self.chain.read("paused")
        text = "The state machine is paused: workflows cannot be registered or started until it is unpaused."
        return (Finding(Severity.ERROR, PAUSE_RULE, text),) if paused else ()


async def operator_sets_of(chain: EvmChain, definition: WorkflowDefinition) -> tuple[OperatorSetId, ...]:
    """Return each phase's operator set. A phase without an explicit AVS uses the state machine's AVS."""
    (default_avs,) = await chain.read("avs")
    return tuple(
        OperatorSetId(phase.options.avs or Address.parse(default_avs), phase.operator_set_id)
        for phase in definition.phases
    )


async def read_absences_gas(chain: EvmChain, *definitions: WorkflowDefinition) -> int:
    """Return the gas of the absences that a `watch`'s funds should allow for: a tenth of its BLS operators, or one.

    An AVS's own verifier charges every action for all absent operators, so a third of them count.
    """
    view = partial(chain.view, load_contract("OperatorTable"))
    gas = ABSENCE_GAS
    for workflow in definitions:
        for phase, operator_set in zip(workflow.phases, await operator_sets_of(chain, workflow), strict=True):
            if sends_calls(phase):
                verifier, timestamp, is_ecdsa = await latest_table_info(chain, operator_set)
                if timestamp and not is_ecdsa:
                    (size,) = await view(verifier, "getOperatorCount", operator_set, timestamp)
                    if await chain.is_own_verifier(verifier):
                        gas = max(gas, size // 3 * OWN_NON_SIGNER_GAS)
                        continue
                    (totals,) = await view(verifier, "getTotalStakeWeights", operator_set, timestamp)
                    gas = max(gas, max(size // 10, 1) * non_signer_gas(AMSTERDAM.slot, len(totals)))
    return gas


# ── Simulating registration and execution ─────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class _Simulation:
    """Simulates registering and executing a workflow, including its fees, without sending transactions."""

    registration: PlannedRegistration
    creator: Address
    vault: FeeVault | None
    storage: StoragePrices

    async def run(self) -> tuple[tuple[Finding, ...], Costs]:
        """Run the simulation, and return error findings and estimated costs. Raises ChainError."""
        chain = self.registration.chain
        workflow = await self._next_workflow_id()
        try:
            prices = await self._read_prices(workflow)
        except RevertedError as error:
            return (_revert_finding("The fee vault's price", error),), Costs()
        register_wei = 0
        execute_wei = 0
        approval_calls = tuple[Call, ...]()
        lacks_start_fee = False
        if self.vault is not None and prices is not None:
            total = prices.register + prices.execute
            currency = prices.currency
            if currency.token is None:
                register_wei = prices.register
                execute_wei = prices.execute
            else:
                approval_calls = await build_approval_calls(
                    chain, currency.token, self.creator, self.vault.address, total
                )
            balance = await balance_of(chain, currency.token, self.creator)
            # A balance in the vault can pay for the executions, so the wallet need not cover a start.
            if prices.tariff.terms is not None and prices.register <= balance < total:
                lacks_start_fee = True
            elif balance < total:
                text = (
                    f"{self.creator} has {currency.format_amount(balance)}, but the fees are "
                    f"{currency.format_amount(total)}."
                )
                return (Finding(Severity.ERROR, FUNDS_RULE, text),), Costs(prices=prices)
        register = RegisterWorkflow(self.registration.definition, self.registration.triggers, register_wei)
        execute = ExecuteWorkflow(workflow, EMPTY_PAYLOAD, execute_wei)
        hashes = await self._hash_only_calls(workflow)
        consumers = self._consumer_calls(workflow)
        calls = (*approval_calls, register, *hashes, *consumers, execute)
        outcomes = None if lacks_start_fee else await simulate(chain, calls, self.creator)
        if outcomes is None:
            return await self._estimate_costs(register, len(hashes), len(consumers), prices)
        registered, *others, executed = outcomes[len(approval_calls) :]
        if registered.refusal is not None:
            return (_registration_revert_finding(registered.refusal),), Costs(prices=prices)
        costs = Costs(
            registered.gas_used,
            sum(outcome.gas_used for outcome in others[len(hashes) :]),
            sum(outcome.gas_used for outcome in others[: len(hashes)]),
            prices=prices,
        )
        names = ("storeHashesOnly",) * len(hashes) + ("setConsumer",) * len(consumers)
        for name, outcome in zip((*names, "executeWorkflow"), (*others, executed), strict=True):
            # Report only the first revert, because it may cause the later calls to fail.
            if outcome.refusal is not None:
                return (_revert_finding(name, outcome.refusal),), costs
        return self._check_gas_cap(registered.gas_used), replace(costs, execute_gas=executed.gas_used)

    async def _hash_only_calls(self, workflow: WorkflowId) -> tuple[Call, ...]:
        """Return the contract calls that make phases store only the hash of their result.

        The list is empty if no phase asks for this, or if the contract does not support it.
        """
        phases = self.registration.definition.hash_only_phases
        if not phases or await self.registration.chain.hash_only_phases(NO_WORKFLOW) is None:
            return ()
        return (StoreHashesOnly(workflow, phases),)

    def _consumer_calls(self, workflow: WorkflowId) -> tuple[Call, ...]:
        deliveries = self.registration.deliveries
        if deliveries is None:
            return ()
        consumers = self.registration.definition.consumers
        return tuple(
            build_set_consumer_call(deliveries, workflow, phase, consumer)
            for phase, consumer in consumers.items()
        )

    async def _next_workflow_id(self) -> WorkflowId:
        chain = self.registration.chain
        name = self.registration.definition.name
        latest = await chain.latest_workflow(self.creator, name)
        version = 1 if latest is None else latest.version + 1
        return workflow_id(chain.chain_id, chain.state_machine, self.creator, name, version)

    async def _read_prices(self, workflow: WorkflowId) -> Prices | None:
        if self.vault is None:
            return None
        phases = len(self.registration.definition.phases)
        quoted = await self.vault.quote(workflow, self.creator, EMPTY_PAYLOAD, phases)
        # The vault cannot price the streams of a version that is not registered yet.
        if (at_cost := await AtCostVault.at(self.registration.chain, self.vault.address)) is not None:
            terms = await at_cost.terms()
            total = quoted.amount + terms.most_tick_fees(self.registration.definition)
            tariff = Tariff(self.storage, total > 0, quoted.amount // phases - terms.gas_deposit, terms=terms)
            return Prices(ETHER, terms.workflow_fee, total, tariff)
        schedule = await self.vault.fee_schedule()
        currency = await read_currency(self.registration.chain, schedule.token)
        meter = await StreamMeter.of_vault(self.vault)
        rate = None if meter is None else await meter.rate(schedule.token)
        total = quoted.amount + (0 if rate is None else rate.deposit_for(self.registration.definition))
        tariff = Tariff(self.storage, total > 0, quoted.amount // phases, rate)
        return Prices(currency, schedule.workflow_fee, total, tariff)

    async def _estimate_costs(
        self, register: Call, hashes: int, consumers: int, prices: Prices | None
    ) -> tuple[tuple[Finding, ...], Costs]:
        """Estimate the registration's gas and calculate the other costs.

        This is the fallback for endpoints that cannot simulate a sequence of calls.
        """
        try:
            used = await self.registration.chain.estimate_gas(register, self.creator)
        except RevertedError as error:
            return (_registration_revert_finding(error),), Costs(prices=prices)
        costs = Costs(
            used,
            consumers * SET_CONSUMER.gas_at_prices(self.storage),
            hashes * STORE_HASHES.gas_at_prices(self.storage),
            execution_gas(self.storage, len(self.registration.definition.first_phases)),
            prices,
        )
        return self._check_gas_cap(used), costs

    def _check_gas_cap(self, used: int) -> tuple[Finding, ...]:
        allowed = self.storage.gas_cap
        if used <= allowed:
            return ()
        text = (
            f"Registering needs {used:,} gas, but a transaction may use only {allowed:,}: split the workflow."
        )
        return (Finding(Severity.ERROR, GAS_RULE, text),)


def _registration_revert_finding(error: RevertedError) -> Finding:
    if error.reason is not Reason.TOO_MUCH_GAS:
        return _revert_finding("registerWorkflow", error)
    text = "Registering needs more gas than a transaction may use: split the workflow."
    return Finding(Severity.ERROR, GAS_RULE, text)


def _revert_finding(call: str, error: RevertedError) -> Finding:
    text = f"{call} would be refused: {error.reason.summary} {error.detail}"
    return Finding(Severity.ERROR, error.error_name, text)
