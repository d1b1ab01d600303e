"""Stops and resumes one chain's guarded deliveries and feeds, and vetoes a trust policy's pending version."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, OtherChainConfig
from hourglass.chain.contracts.timelock import Timelock
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.comparison import compare_tables
from hourglass.chain.tables.refreshing import open_own_verifiers
from hourglass.chain.tables.stored import VerifierAtBlock
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.guards import (
    find_guard,
    read_deliveries_guard,
)
from hourglass.operations.payer import Payer
from hourglass.operations.safe_mode import add_caveat
from hourglass.operations.timelocked import OwnerStep, send_as_owner
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class Veto:
    """A veto that has taken effect."""

    policy: Address
    has_revoked: bool
    """True if the policy also stopped trusting the given definition."""
    dropped: bytes | None
    """The hash of the pending definition that the veto dropped, if there was one."""


async def open_guard(chain: EvmChain, config: ChainConfig | OtherChainConfig) -> DeployedContract | None:
    """Return the guard that the settings name, or else the guard of the chain's deliveries contract."""
    address = await find_guard(chain, config)
    return None if address is None else DeployedContract(chain, address, load_contract("Guard"))


async def require_guard(chain: EvmChain, config: ChainConfig | OtherChainConfig) -> DeployedContract:
    """Return the guard as `open_guard` does. Raises ConfigError if the chain has none."""
    if (guard := await open_guard(chain, config)) is None:
        raise invalid_config_error(
            f"Chain {chain.chain_id} has no guard: its deliveries contract has none, and the network file "
            "sets no `guard` for it."
        )
    return guard


async def stop_guard(payer: Payer, config: ChainConfig | OtherChainConfig) -> tuple[Address, bool]:
    """Stop the guard of the payer's chain, which has these settings. Return it, and whether it was stopped already.

    Raises ConfigError if the chain has no guard, or if its deliveries contract obeys another one. Raises ChainError.
    """
    guard = await require_guard(payer.chain, config)
    if not (was_stopped := await guard.read_one("stopped")):
        await payer.send(guard.build_call("stop"), "Stopping")
    obeyed = await read_deliveries_guard(payer.chain, config.deliveries)
    if obeyed not in (None, guard.address):
        raise invalid_config_error(
            f"Guard {guard.address} is stopped, but the deliveries contract obeys guard {obeyed}. Remove this "
            "chain's `guard` from the network file, and run the command again."
        )
    return guard.address, was_stopped


async def resume_guard(
    payer: Payer, config: ChainConfig | OtherChainConfig, connect_source: Callable[[], Awaitable[EvmChain]]
) -> OwnerStep | None:
    """Resume a chain's guard as its owner. Return None if it is running. Raises ConfigError or ChainError.

    On a destination chain with a false operator table, the call can be scheduled, but its execution raises ChainError.
    """
    guard = await require_guard(payer.chain, config)
    if not await guard.read_one("stopped"):
        return None
    owner = await guard.read_one("owner")
    calls = [guard.build_call("resume")]
    if isinstance(config, OtherChainConfig) and await _would_take_effect(payer.chain, owner, calls):
        await _require_true_tables(connect_source, payer.chain, Address.parse(config.deliveries))
    return await send_as_owner(payer, owner, calls)


async def _would_take_effect(chain: EvmChain, owner: Address, calls: list[CallContract]) -> bool:
    if (timelock := await Timelock.find(chain, owner)) is None:
        return True
    return (await timelock.next_calls(calls)).execute is not None or not await timelock.delay_s()


async def _require_true_tables(
    connect_source: Callable[[], Awaitable[EvmChain]], chain: EvmChain, deliveries: Address
) -> None:
    """Raise ChainError unless an AVS's own tables on a destination chain equal the stake chain's.

    A guarded feed accepts the latest table even if it precedes the resume, so only a reset discards a false one.
    """
    verifier = await chain.view_or_none(load_contract("RemoteDeliveries"), deliveries, "verifier")
    if verifier is None or not await chain.has_code(verifier) or not await chain.is_own_verifier(verifier):
        return
    source = await connect_source()
    for own in await open_own_verifiers(source):
        destination = await VerifierAtBlock.at_head(chain, own.address)
        original = await VerifierAtBlock.at_head(source, own.address)
        for operator_set in await own.operator_sets():
            comparison = await compare_tables(original, destination, operator_set)
            if comparison.false_table is not None:
                error = ChainError(
                    Reason.TABLE_FALSE,
                    f"The guard stays stopped, because block {comparison.false_table.block} stored a false table of "
                    f"operator set {operator_set}.",
                )
                error.advice = "Reset the chain with `hourglass avs apply` first."
                raise error
            if not comparison.is_complete:
                raise ChainError(
                    Reason.ENDPOINT_LAGS,
                    f"The guard stays stopped, because a table of operator set {operator_set} is later than the stake "
                    "chain's latest block, and may be false.",
                )


async def replace_guardian(
    payer: Payer, config: ChainConfig | OtherChainConfig, guardian: Address
) -> OwnerStep | None:
    """Set a chain's guardian as the guard's owner. Return None if it is set. Raises ConfigError or ChainError."""
    guard = await require_guard(payer.chain, config)
    if await guard.read_one("guardian") == guardian:
        return None
    call = guard.build_call("setGuardian", str(guardian))
    return await send_as_owner(payer, await guard.read_one("owner"), [call])


async def veto_policy(payer: Payer, address: Address, revoked: bytes | None) -> Veto | None:
    """Veto the pending version of a policy, or of a consumer's policy. Return None if the address has neither.

    `revoked` is a definition hash that the policy also stops trusting. Raises ChainError, also if the policy admitted
    the version before the veto was mined.
    """
    chain, abi = payer.chain, load_contract("TrustPolicy")
    candidate = await chain.view_or_none(load_contract("GuardedPriceFeed"), address, "policy") or address
    if await chain.view_or_none(abi, candidate, "guard") is None:
        return None
    policy = DeployedContract(chain, candidate, abi)
    before, (pending, admitted_at) = await policy.read_one("current"), await policy.read("pending")
    receipt = None
    # `revoke` reverts for a hash that is neither pending nor trusted by then, and the veto must happen anyway.
    if revoked and any(revoked) and (revoked == pending or await policy.read_one("isTrusted", revoked)):
        with suppress(RevertedError):
            receipt = await payer.send(policy.build_call("revoke", revoked), "Revoking")
    has_revoked = receipt is not None
    receipt = receipt or await payer.send(policy.build_call("veto"), "Vetoing")
    if any(current := await policy.read_one("current")) and current != before:
        raise ChainError(
            Reason.TRANSACTION_FAILED,
            f"The policy {policy.address} admitted 0x{current.hex()} before the veto was mined. Run the command "
            f"again with `--revoke 0x{current.hex()}`.",
        )
    if not has_revoked and revoked and await policy.read_one("isTrusted", revoked):
        raise ChainError(
            Reason.TRANSACTION_FAILED,
            f"The policy {policy.address} still trusts 0x{revoked.hex()}. Run the command again.",
        )
    if any(pending) and revoked != pending:
        add_caveat(
            payer.chain.chain_id,
            f"Execute this batch before {format_timestamp(admitted_at)}. From then on, the policy trusts "
            f"0x{pending.hex()}, and only `--revoke` with that hash removes it.",
        )
    topic, logs = policy.contract.event_topic("Vetoed"), await payer.chain.transaction_logs(receipt.tx_hash)
    dropped = next(log.topics[1] for log in logs if log.topics[:1] == (topic,))
    return Veto(policy.address, has_revoked, dropped if any(dropped) else None)
