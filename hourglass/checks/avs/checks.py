"""Lists the checks of `hourglass avs check`, and runs them."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

from hourglass.avs.deployment import MANAGER, AvsDeployment
from hourglass.avs.file_writing import network_settings
from hourglass.avs.planning.preflight import check_applicable
from hourglass.avs.steps import make_plan
from hourglass.avs.transporter import list_late_roots
from hourglass.avs.verifiers import find_verifier_flaw
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_reserves import HALT_BALANCE_WEI
from hourglass.chain.fees.tokens import ETHER
from hourglass.checks.avs.destinations import check_handovers, check_takeovers
from hourglass.checks.avs.roles import check_contract_roles, check_delays, check_eigenlayer_roles
from hourglass.checks.avs.slashing import check_slashing
from hourglass.checks.avs.stake import StakeChecks
from hourglass.checks.avs.workflows import (
    check_confirmations,
    check_consumers,
    check_feed_tables,
    check_listed_schedules,
)
from hourglass.checks.contracts import CHECK_NAME, check_contracts
from hourglass.checks.node.account import LOW_BALANCE_WEI
from hourglass.checks.results import CheckResult, fails, passes, stops, unclear, warns
from hourglass.checks.table_supply import check_verifier_balances, grade_late_root
from hourglass.errors import ConfigError, HourglassError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.progress import Progress
from hourglass.reasons import Reason

APPLY_ADVICE = "Run `hourglass avs apply`."
VERIFIER_ADVICE = (
    "Check `tables` in the file, and that the .lock file belongs to it. If both are right, trust no result of this "
    "state machine: a false verifier can certify anything."
)


async def run_checks(
    deployment: AvsDeployment, value_at_risk: int | None, timeout_s: float, progress: Progress
) -> list[CheckResult]:
    """Run every check. Raises ChainError if the source chain is unreachable."""
    machine = deployment.source.addresses["state_machine"]
    if not await deployment.source.chain.has_code(machine):
        return [stops(f"There is no state machine at {machine}.", advice=APPLY_ADVICE, check="deployment")]
    network = NetworkConfig.model_validate(network_settings(deployment, {}))
    async with network.connect() as source:
        checks = [
            ("deployment", "", _check_applied(deployment)),
            ("verifiers", "", _check_verifiers(deployment)),
            ("roles", "", check_contract_roles(deployment)),
            ("roles", "", check_eigenlayer_roles(deployment)),
            ("timelock", "", check_delays(deployment)),
            ("admission", "", _check_admission(deployment)),
            ("tables", "", _check_transporter(deployment)),
        ]
        for entry in deployment.config.operator_sets:
            stake = StakeChecks(deployment, source, entry, value_at_risk)
            about = f"operator set {entry.id}"
            checks += [
                ("minimum stake", about, stake.check_minimum()),
                ("tables", about, stake.check_calculator()),
                ("tables", about, stake.check_tables()),
                ("concentration", about, stake.check_concentration()),
                ("slashing", about, check_slashing(deployment, stake.key)),
                ("value at risk", about, stake.check_value_at_risk()),
            ]
            checks += [
                (
                    "handovers",
                    f"{about}, chain {chain.chain_id}",
                    check_handovers(deployment, chain, entry.id),
                )
                for chain in deployment.config.chains
                if deployment.config.has_own_tables
            ]
        checks += [
            ("handovers", "", check_takeovers(deployment)),
            ("tables", "feeds", check_feed_tables(deployment, source, network.chain)),
            ("starters", "", check_listed_schedules(source, network, progress)),
            ("confirmations", "", check_confirmations(deployment, source)),
            ("consumers", "", check_consumers(deployment, source, network.chain)),
            ("funds", "", _check_funds(deployment, source)),
            ("funds", "", check_verifier_balances(source)),
            (CHECK_NAME, "", check_contracts(source, network.chain, network.chains)),
        ]
        return [
            replace(result, check=name, about=result.about or about)
            for name, about, results in checks
            for result in await progress.during(f"Checking {name}", _collect(results, timeout_s))
        ]


async def _collect(check: AsyncIterator[CheckResult], timeout_s: float) -> list[CheckResult]:
    """Return a check's results. A check that fails to finish ends with an unknown result."""
    results: list[CheckResult] = []
    try:
        async with asyncio.timeout(timeout_s):
            async for result in check:
                results.append(result)  # noqa: PERF401  # keep the results yielded before an error
    except HourglassError as error:
        results.append(
            unclear(f"The check did not finish: {error.detail or error.reason.summary}", error.reason)
        )
    except TimeoutError:
        results.append(
            unclear(f"The check did not finish within {timeout_s:g} s.", advice="Raise --check-timeout.")
        )
    return results


async def _check_applied(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    for site in (deployment.source, *deployment.destinations):
        if await site.read("Guard", site.addresses["guard"], "stopped"):
            yield fails(
                f"Deliveries and feeds are stopped on chain {site.chain_id}.",
                advice="The owner can resume them.",
            )
    machine = deployment.source.addresses["state_machine"]
    if await deployment.source.chain.view_or_none(deployment.source.chain.machine, machine, "paused"):
        yield fails("The state machine is paused.", advice="Run `hourglass admin unpause`.")
    try:
        await check_applicable(deployment)
    except ConfigError as error:
        yield warns(f"The chains contradict the file. {error.detail}", advice="Run `hourglass avs plan`.")
    plan = await make_plan(deployment)
    # The checks of the tables and of slashing cover the waits.
    for note in (note for note in plan.notes if not note.waits_for):
        yield warns(
            note.text, advice="`hourglass avs apply` alone does not fix this.", about=f"chain {note.chain_id}"
        )
    if changes := plan.changes:
        seen = f"The chains differ from the file. First of {len(changes)} missing changes: {changes[0].description}."
        yield warns(seen, advice="Run `hourglass avs plan`.")
    else:
        yield passes("The chains match the file.")


async def _check_verifiers(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    site = deployment.source
    claims = deployment.avs, site.contracts, site.config.eigenlayer_addresses, deployment.stake.chain_id
    if flaw := await find_verifier_flaw(site.chain, *claims):
        yield fails(flaw, advice=VERIFIER_ADVICE)
    elif deployment.config.has_own_tables:
        yield passes(
            "The verifiers are the AVS's own, of a known build that reads EigenLayer's stake and keys."
        )
    else:
        yield passes("The verifiers are EigenLayer's.")


async def _check_transporter(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    for root in await list_late_roots(deployment):
        yield replace(grade_late_root(root), about=f"chain {root.chain_id}")


async def _check_admission(deployment: AvsDeployment) -> AsyncIterator[CheckResult]:
    if not deployment.config.operator_sets:
        yield unclear(
            "The file has no operator sets, so stake was not checked.", advice="Add `operator_sets`."
        )
        return
    site = deployment.stake
    registrar = await site.read(
        MANAGER, site.eigenlayer("allocation_manager"), "getAVSRegistrar", deployment.avs
    )
    is_open = await site.chain.view_or_none(load_contract("WorkflowAVSRegistrar"), registrar, "isOpen")
    if is_open is None:
        yield unclear(
            f"The registrar {registrar} is of an unknown kind.", advice="Review by hand whom it admits."
        )
    elif is_open:
        seen = "Anyone can join the operator sets, and then halt them or outvote the other operators."
        yield fails(
            seen, advice="Set `open_registration: false`, list `operators`, and run `hourglass avs apply`."
        )
    else:
        yield passes("Only admitted operators can join.")


async def _check_funds(deployment: AvsDeployment, source: EvmChain) -> AsyncIterator[CheckResult]:
    aggregators = await source.aggregators()
    for site in (deployment.source, *deployment.destinations):
        accounts = [("aggregator", account) for account in aggregators]
        guardian = await site.read("Guard", site.addresses["guard"], "guardian")
        # A Safe's transactions are paid by whoever sends them.
        if guardian and any(guardian) and not await site.chain.has_code(guardian):
            accounts.append(("guardian", guardian))
        balances = {account: await site.chain.balance(account) for _, account in accounts}
        # On a destination chain, an aggregator may pay from another account.
        is_halted = site is deployment.source and not any(balances[account] for account in aggregators)
        about = f"chain {site.chain_id}"
        low = [pair for pair in accounts if balances[pair[1]] < LOW_BALANCE_WEI]
        for role, account in low:
            seen = f"The {role} {account} has {ETHER.format_amount(balances[account])}."
            verdict = fails if is_halted and role == "aggregator" else warns
            yield verdict(seen, Reason.INSUFFICIENT_FUNDS, "Send ether to the account.", about)
        if not low:
            seen = f"Each account that pays gas has {ETHER.format_amount(LOW_BALANCE_WEI)} or more."
            # This is no warning, because the AVS may serve no feed. Aggregators that do serve one raise an alert.
            if site is deployment.source and any(
                balances[aggregator] < HALT_BALANCE_WEI for aggregator in aggregators
            ):
                seen += f" To halt a feed in a gas spike, an aggregator needs {ETHER.format_amount(HALT_BALANCE_WEI)}."
            yield passes(seen, about=about)
