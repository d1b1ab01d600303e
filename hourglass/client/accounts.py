"""Resolves the client's signing account."""

from typing import TYPE_CHECKING, Any, cast

from hourglass.certificate.ecdsa import address_of
from hourglass.chain.calls import Account, SigningAccount
from hourglass.settings.usage_errors import unusable_key_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

if TYPE_CHECKING:
    from hourglass.chain.endpoints.web3_provider import Web3Requests


def resolve_account(given: Any, requests: "Web3Requests | None") -> SigningAccount | None:
    """Convert the client's `account` argument to a signing account, or return None if there is no account.

    Raises ConfigError(KEY_UNUSABLE) for an invalid value. The message never includes the key.
    """
    if given is None and requests is not None:
        given = requests.w3.eth.default_account or None
    if given is None:
        return None
    if isinstance(getattr(given, "address", None), Address):
        return cast("SigningAccount", given)
    secret = getattr(given, "key", given)
    try:
        raw = bytes.fromhex(secret.removeprefix("0x")) if isinstance(secret, str) else bytes(secret)
        if len(raw) == ADDRESS_BYTES and requests is not None:
            from hourglass.chain.endpoints.web3_provider import Web3Account

            return Web3Account(Address(raw), requests)
        if len(raw) == WORD_BYTES:
            return Account(address_of(raw), raw)
    except (TypeError, ValueError):
        pass
    raise unusable_key_error(
        "`account` must be a private key (32 bytes), an account object, or an address that web3.py signs for."
    )
