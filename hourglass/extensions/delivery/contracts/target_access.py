"""Finds out whether a target rejects a call because of its sender, such as a forwarder that it has not authorized."""

from hourglass.chain.calls import CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Chain
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address


async def rejects_sender(chain: Chain, sender: Address, call: CallContract, author: Address) -> bool:
    """Return True if a call's error names the sender, or if another sender succeeds. Raises ChainError.

    Any other revert may only mean that there is nothing to do now. An unset role belongs to the zero address.
    """

    async def read_revert(caller: Address) -> bytes | None:
        try:
            await chain.estimate_gas(call, caller)
        except RevertedError as error:
            return error.data
        return None

    if (error := await read_revert(sender)) is None:
        return False
    if bytes(sender) in error or sender.hex().encode() in error:
        return True
    users = {ZERO_ADDRESS, author, await _read_owner(chain, call.to)}
    return None in [await read_revert(user) for user in users]


async def _read_owner(chain: Chain, target: Address) -> Address:
    contract = load_contract("Guard")
    try:
        owner: Address = contract.decode_result(
            "owner", await chain.call_latest(target, contract.encode_call("owner"))
        )[0]
    except RevertedError, ValueError:
        return ZERO_ADDRESS
    return owner
