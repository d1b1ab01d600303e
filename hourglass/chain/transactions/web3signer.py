"""An account whose key is held by a Consensys Web3Signer. Transactions are signed over JSON-RPC, digests over REST.

The signer is not trusted. Each signed transaction is compared field by field with the request, and every signature must
recover to the configured address before it is used.
"""

import asyncio
import ssl
from dataclasses import dataclass, field
from typing import Any

import aiohttp

from hourglass.certificate.digests import HashedDigest
from hourglass.certificate.ecdsa import recover_signer
from hourglass.chain.endpoints.aiohttp_session import read_body
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.transactions.account_config import Web3SignerConfig
from hourglass.chain.transactions.plan import UnsignedTx
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.errors import SignerError
from hourglass.reasons import Reason
from hourglass.secrets.files import build_client_tls_context
from hourglass.secrets.redaction import truncate
from hourglass.workflow.identifiers import Address, Digest

MAX_RESPONSE_BYTES = 1024 * 1024
MAX_MESSAGE_CHARS = 200
FORBIDDEN = 403
"""The HTTP status that Web3Signer returns, on every path, if the Host header is not in its allowlist."""
HOST_ALLOWLIST_ADVICE = "Add the host of `url` to Web3Signer's --http-host-allowlist"
PUBLIC_KEYS = "/api/v1/eth1/publicKeys"
SIGN = "/api/v1/eth1/sign/"
UNCOMPRESSED_BYTES = 64
PROOF = Digest(HashedDigest(b"Hourglass Workflow asks a remote signer for its first signature."))
"""A test digest that is signed at startup. It is not the hash of any typed data or transaction."""


@dataclass(slots=True)
class Web3SignerAccount:
    """A `SigningAccount` backed by a Web3Signer. Signing is infrequent, so each request opens a new connection."""

    address: Address
    url: str
    timeout_s: float
    _tls: ssl.SSLContext | bool = field(repr=False)
    _key_id: str = ""

    @classmethod
    def from_config(cls, config: Web3SignerConfig) -> Web3SignerAccount:
        """Create the account without contacting the server. Raises ConfigError(KEY_UNUSABLE) for bad TLS files."""
        return cls(Address.parse(config.address), config.url, config.timeout_s, _tls_context(config))

    async def check_signer(self) -> None:
        """Check that the server has this account and can sign a test digest. Raises SignerError."""
        # Import now, so that the slow import does not delay the first transaction.
        import hourglass.chain.transactions.signature_checks  # noqa: F401

        accounts = await self._call_rpc("eth_accounts", [])
        if not isinstance(accounts, list) or str(self.address).lower() not in {
            str(account).lower() for account in accounts
        }:
            raise self._signer_error(Reason.SIGNER_REFUSED, "the signer has no such account")
        await self._sign(PROOF)

    async def sign_transaction(self, transaction: UnsignedTx) -> bytes:
        """Sign a transaction remotely, verify its fields and signer, and return it raw. Raises SignerError."""
        # Imported lazily, because the import takes half a second.
        from hourglass.chain.transactions.signature_checks import recover_sender

        body = await self._call_rpc(
            "eth_signTransaction", [_transaction_parameters(self.address, transaction)]
        )
        try:
            raw = _parse_hex(body)
            sender = recover_sender(raw, transaction)
        except ValueError as error:
            raise self._signer_error(
                Reason.SIGNER_FALSE, f"invalid response to eth_signTransaction: {error}"
            ) from error
        if sender != self.address:
            raise self._signer_error(
                Reason.SIGNER_FALSE, f"the transaction was signed by another account, {sender}"
            )
        return raw

    def sign(self, digest: Digest) -> bytes:
        """Sign a digest remotely and return the verified 65-byte signature. Raises SignerError.

        This method blocks and runs its own event loop, so call it from a worker thread.
        """
        signing = self._sign(digest)
        try:
            return asyncio.run(signing)
        finally:
            signing.close()

    async def _sign(self, digest: Digest) -> bytes:
        if not self._key_id:
            self._key_id = self._find_key_id(await self._request("GET", PUBLIC_KEYS, None))
        body = await self._request("POST", SIGN + self._key_id, _sign_request_body(digest))
        try:
            signature = _parse_hex(body.decode("ascii").strip().strip('"'))
        except ValueError as error:
            raise self._signer_error(Reason.SIGNER_FALSE, "the response is not a signature") from error
        if recover_signer(digest, signature) != self.address:
            raise self._signer_error(
                Reason.SIGNER_FALSE, "the signature is from another key or over another digest"
            )
        return signature

    def _find_key_id(self, body: bytes) -> str:
        """Return the public key by which the server identifies this account, from the server's key list."""
        try:
            listed = parse_json(body)
            for public_key in listed:
                key = _parse_hex(public_key)
                if len(key) == UNCOMPRESSED_BYTES and Address(keccak(key)[-20:]) == self.address:
                    return str(public_key)
        except (ValueError, TypeError, RecursionError) as error:
            raise self._signer_error(
                Reason.SIGNER_FALSE, "the response is not a list of public keys"
            ) from error
        raise self._signer_error(
            Reason.SIGNER_REFUSED,
            "the signer has no such key: none of its public keys matches the configured address",
        )

    async def _call_rpc(self, method: str, parameters: list[Any]) -> Any:
        payload = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        body = await self._request("POST", "/", payload)
        try:
            response = parse_json(body)
        except ValueError, RecursionError:
            response = None
        match response:
            case {"error": {"message": str(message)}}:
                raise self._signer_error(Reason.SIGNER_REFUSED, f"{method}: {_sanitize(message)}")
            case {"result": result} if result is not None:
                return result
            case _:
                raise self._signer_error(
                    Reason.SIGNER_FALSE, f"the response to {method} is not valid JSON-RPC"
                )

    async def _request(self, method: str, path: str, payload: dict[str, Any] | None) -> bytes:
        limit = aiohttp.ClientTimeout(total=self.timeout_s)
        try:
            async with (
                aiohttp.ClientSession(timeout=limit) as session,
                session.request(
                    method, self.url + path, json=payload, ssl=self._tls, allow_redirects=False
                ) as response,
            ):
                body = await read_body(response, MAX_RESPONSE_BYTES)
                status = response.status
                is_json = "json" in response.content_type
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            raise self._signer_error(Reason.SIGNER_UNREACHABLE, type(error).__name__) from error
        if body is None:
            raise self._signer_error(
                Reason.SIGNER_FALSE, f"the response is longer than {MAX_RESPONSE_BYTES} bytes"
            )
        # JSON-RPC errors also have an HTTP error status. Pass them on, because their message is more informative.
        if status == FORBIDDEN:
            detail = (
                f"access was denied with HTTP status {status}{_error_message_suffix(body)}. "
                f"{HOST_ALLOWLIST_ADVICE}"
            )
            raise self._signer_error(Reason.SIGNER_REFUSED, detail)
        if status != 200 and not (path == "/" and is_json):
            reason = Reason.SIGNER_UNREACHABLE if status >= 500 else Reason.SIGNER_REFUSED
            raise self._signer_error(reason, f"HTTP status {status} on {path.rsplit('/', 1)[0] or path}")
        return body

    def _signer_error(self, reason: Reason, problem: str) -> SignerError:
        return SignerError(reason, f"Web3Signer at {mask_url(self.url)}, account {self.address}: {problem}.")


def _sign_request_body(digest: Digest) -> dict[str, Any]:
    # Web3Signer hashes the data before signing. Releases after 26.4.2 can disable this with `applyHash`.
    if isinstance(digest, HashedDigest):
        return {"data": "0x" + digest.preimage.hex()}
    return {"data": "0x" + digest.hex(), "applyHash": False}


def _transaction_parameters(sender: Address, transaction: UnsignedTx) -> dict[str, str]:
    plan = transaction.plan
    return {
        "from": str(sender),
        "to": str(transaction.to),
        "value": hex(transaction.value_wei),
        "data": "0x" + transaction.data.hex(),
        "nonce": hex(plan.nonce),
        "gas": hex(plan.gas_limit),
        "maxFeePerGas": hex(plan.max_fee_per_gas_wei),
        "maxPriorityFeePerGas": hex(plan.max_priority_fee_per_gas_wei),
    }


def _parse_hex(text: Any) -> bytes:
    if not isinstance(text, str) or not text.startswith("0x"):
        raise ValueError("the response is not hexadecimal")
    return bytes.fromhex(text[2:])


def _tls_context(config: Web3SignerConfig) -> ssl.SSLContext | bool:
    if config.ca_file is None and config.client_certificate_file is None:
        return True
    return build_client_tls_context(config.ca_file, config.client_certificate_file, config.client_key_file)


def _error_message_suffix(body: bytes) -> str:
    """Format the message of an HTTP error body, such as `{"code":403,"message":…}`, as an error suffix."""
    try:
        response = parse_json(body)
    except ValueError, RecursionError:
        return ""
    match response:
        case {"message": str(message)} | {"error": {"message": str(message)}}:
            return f" ({_sanitize(message)})"
        case _:
            return ""


def _sanitize(text: str) -> str:
    return "".join(letter if letter.isprintable() else " " for letter in truncate(text, MAX_MESSAGE_CHARS))
