"""Stops and resumes one chain's guarded deliveries and feeds, and vetoes a trust policy's pending version."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, OtherChainConfig
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.refreshing import open_own_verifiers
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.guards import (
    find_guard,
    read_deliveries_guard,
)
from hourglass.operations.admin.table_audit import (
    FORGERS_ADVICE,
    LEAVERS_ADVICE,
    SetAudit,
    audit_avs,
    describe_takeover,
    list_audited_sets,
)
from hourglass.operations.payer import Payer
from hourglass.operations.safe_mode import add_caveat
from hourglass.operations.timelocked import OwnerStep, send_as_owner
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address, OperatorSetId

ConnectChains = Callable[[], Awaitable[tuple[EvmChain, Sequence[EvmChain]]]]
"""Returns the stake chain and all destination chains."""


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
    payer: Payer, config: ChainConfig | OtherChainConfig, connect: ConnectChains
) -> OwnerStep | None:
    """Resume a chain's guard as its owner. Return None if it is running. Raises ConfigError or ChainError.

    If the AVS's own tables on the chain are false, or still let forgers or former members sign, the call can be
    scheduled, but its execution raises ChainError.
    """
    guard = await require_guard(payer.chain, config)
    if not await guard.read_one("stopped"):
        return None

    async def require_safe_chain() -> None:
        if await _has_own_tables(payer.chain, config):
            await _require_safe_tables(connect, payer.chain.chain_id)

    owner = await guard.read_one("owner")
    return await send_as_owner(payer, owner, [guard.build_call("resume")], require_safe_chain)


async def _has_own_tables(chain: EvmChain, config: ChainConfig | OtherChainConfig) -> bool:
    if not isinstance(config, OtherChainConfig):
        return await chain.has_own_tables()
    deliveries = Address.parse(config.deliveries)
    verifier = await chain.view_or_none(load_contract("RemoteDeliveries"), deliveries, "verifier")
    return verifier is not None and await chain.has_code(verifier) and await chain.is_own_verifier(verifier)


async def _require_safe_tables(connect: ConnectChains, chain_id: int) -> None:
    """Raise ChainError unless an AVS's own tables on a chain are true, and safe from a takeover.

    A guarded feed accepts the latest table even if it precedes the resume, so only a reset discards a false one.
    """
    source, destinations = await connect()
    verifiers = [own.address for own in await open_own_verifiers(source)]
    audit = await audit_avs(source, destinations, await list_audited_sets(source, verifiers))
    for key, set_audit in audit.sets.items():
        if error := _find_objection(set_audit, key, chain_id):
            raise error


def _find_objection(audit: SetAudit, key: OperatorSetId, chain_id: int) -> ChainError | None:
    chain = audit.all_chains[chain_id]
    if (table := chain.comparison.false_table) is not None:
        detail = f"The guard stays stopped, because block {table.block} stored a false table of operator set {key}."
        error = ChainError(Reason.TABLE_FALSE, detail)
        error.advice = "Reset the chain with `hourglass avs apply` first."
        return error
    if (takeover := chain.takeover) is not None:
        reason = Reason.TABLE_FALSE if takeover.is_by_forgers else Reason.TABLE_OVERDUE
        error = ChainError(reason, f"The guard stays stopped. {describe_takeover(takeover, key)}")
        error.advice = FORGERS_ADVICE if takeover.is_by_forgers else LEAVERS_ADVICE
        return error
    # The signers of a false handover on another chain could sign on this one.
    if not all(other.comparison.is_complete for other in audit.chains.values()):
        return ChainError(
            Reason.ENDPOINT_LAGS,
            f"The guard stays stopped, because a table of operator set {key} is later than the stake chain's latest "
            "block, and may be false.",
        )
    return None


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
    chain = payer.chain
    abi = load_contract("TrustPolicy")
    candidate = await chain.view_or_none(load_contract("GuardedPriceFeed"), address, "policy") or address
    if await chain.view_or_none(abi, candidate, "guard") is None:
        return None
    policy = DeployedContract(chain, candidate, abi)
    before = await policy.read_one("current")
    (pending, admitted_at) = await policy.read("pending")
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
    topic = policy.contract.event_topic("Vetoed")
    logs = await payer.chain.transaction_logs(receipt.tx_hash)
    dropped = next(log.topics[1] for log in logs if log.topics[:1] == (topic,))
    return Veto(policy.address, has_revoked, dropped if any(dropped) else None)
