"""Pauses the state machine, and changes its roles and a creator's trusted starters."""

from hourglass.chain.calls import CallContract, Receipt
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.account_code import DELEGATION_PREFIX
from hourglass.chain.contracts.roles import ROLES, has_role, role_holders
from hourglass.chain.contracts.safe import SAFE
from hourglass.chain.contracts.timelock import Timelock
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.operations.payer import Payer
from hourglass.operations.progress import AskConsent
from hourglass.operations.timelocked import OwnerStep, choose_owner, send_as_owner
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


async def set_paused(payer: Payer, paused: bool, confirm: AskConsent) -> OwnerStep | None:
    """Pause or unpause the state machine as a pauser. Return None if it is in that state already.

    Only a pause needs confirmation. Raises ConfigError or ChainError.
    """
    chain = payer.chain
    if await chain.read("paused") == (paused,):
        return None
    owner = await _acting_holder(payer, "pauser")
    if paused:
        confirm("Pause the state machine for all workflows?")
    call = CallContract(chain.state_machine, chain.machine.encode_call("pause" if paused else "unpause"))
    return await send_as_owner(payer, owner, [call])


async def set_role(
    payer: Payer, name: str, account: Address, granted: bool, confirm: AskConsent
) -> OwnerStep | None:
    """Grant or revoke one of `ROLES` as an admin. Return None if nothing needs to change.

    Raises ConfigError if the last admin would be removed, or if the payer cannot act as an admin. Raises ChainError.
    """
    chain = payer.chain
    role = ROLES[name]
    if await has_role(chain, role, account) == granted:
        return None
    if name == "admin" and not granted and len(await role_holders(chain, role)) == 1:
        raise invalid_config_error(
            f"{account} is the only admin, and without one no role could ever change. Grant the role to another "
            "account first."
        )
    owner = await _acting_holder(payer, "admin")
    question = f"{'Grant' if granted else 'Revoke'} the role {name} {'to' if granted else 'from'} {account}"
    confirm(f"{question} ({await describe_account(chain, account)})?")
    data = chain.machine.encode_call("grantRole" if granted else "revokeRole", role, str(account))
    return await send_as_owner(payer, owner, [CallContract(chain.state_machine, data)])


async def set_starter(payer: Payer, starter: Address, trusted: bool) -> Receipt | None:
    """Start or stop trusting an account to start the payer's workflows. Return None if nothing needs to change.

    Raises ConfigError or ChainError.
    """
    deliveries = await require_deliveries(payer.chain, payer.network.chain)
    if await deliveries.is_sponsored_starter(payer.address, starter) == trusted:
        return None
    return await payer.send(deliveries.build_call("setStarter", starter, trusted))


async def describe_account(chain: EvmChain, account: Address) -> str:
    """Say whether an account is a key, a timelock, a Safe or another contract. Raises ChainError."""
    code = await chain.code(account)
    if not code or code.startswith(DELEGATION_PREFIX):
        return "key"
    if (timelock := await Timelock.find(chain, account)) is not None:
        return f"timelock, {await timelock.delay_s()} s"
    threshold, owners = [
        await chain.view_or_none(SAFE, account, view) for view in ("getThreshold", "getOwners")
    ]
    if threshold is None or owners is None:
        return "contract"
    return f"Safe, {threshold} of {len(owners)}"


async def _acting_holder(payer: Payer, name: str) -> Address:
    """Return the payer if it has the role, or a timelock with the role in which it proposes. Raises ConfigError."""
    if await has_role(payer.chain, ROLES[name], payer.address):
        return payer.address
    pairs = await payer.progress.during("Reading the roles", role_holders(payer.chain, ROLES[name]))
    holders = [account for _, account in pairs]
    if (owner := await choose_owner(payer, holders)) is None:
        raise invalid_config_error(
            f"{payer.address} does not have the role {name}, and may not propose to a timelock that has it. The "
            f"role belongs to {', '.join(map(str, holders)) or 'nobody'}. Select the account with --key or --safe."
        )
    return owner
