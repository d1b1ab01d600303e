"""Checks that no trust policy lists a starter that passes on another workflow's unchecked results."""

from collections.abc import AsyncIterator

from hourglass.chain.client import EvmChain
from hourglass.cli.common.sending import TerminalProgress
from hourglass.cli.doctor.results import CheckResult, fails, passes, warns
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.policies.causes import objection_to_starter, warning_about_starter
from hourglass.operations.policies.starters import find_workflow_policies


async def check_listed_schedules(source: EvmChain, network: NetworkConfig) -> AsyncIterator[CheckResult]:
    """Check each event schedule against the policies of its workflow's consumers, on every chain.

    A paused or unfunded schedule counts too: anyone can pay for a start, and the creator's key may own the schedule.
    """
    schedules, is_safe = await open_schedules(source, network.chain), True
    for overview in () if schedules is None else await schedules.list_event_overviews():
        starter = overview.schedule
        objection, warning = (
            await objection_to_starter(source, starter),
            await warning_about_starter(source, starter),
        )
        if not objection and not warning:
            continue
        async with find_workflow_policies(
            source, network, overview.creator, overview.workflow, TerminalProgress()
        ) as policies:
            for policy in policies:
                if not await policy.read_one("isStarter", starter):
                    continue
                is_safe, option = False, "" if policy.chain is source else f" --chain {policy.chain.chain_id}"
                if objection:
                    command = f"hourglass policy allow-starter {policy.address} {starter} --remove{option}"
                    seen = f"Policy {policy} lists a starter that bypasses it. {objection}"
                    yield fails(seen, advice=f"The policy's owner runs `{command}`.", about=overview.workflow)
                else:
                    yield warns(
                        warning, advice="Transfer that policy to a multisig.", about=overview.workflow
                    )
    if is_safe:
        yield passes("No consumer's policy lists a schedule that follows every version of another workflow.")
