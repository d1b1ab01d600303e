"""Sends a stream's values to its feed when the price has moved enough or the last update is too old.

Other contracts can then read the feed without first submitting a signed value.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.extensions.delivery.contracts.forwarder import is_due, read_forwarder
from hourglass.extensions.delivery.contracts.stream_feed import (
    SINGLE,
    FeedPrices,
    build_update_call,
    describe_halt,
    fit_update,
    prices_in,
    read_bound,
    read_prices,
)
from hourglass.operations.payer import Payer
from hourglass.operations.project.call_names import CallNames
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.identifiers import Address
from hourglass.workflow.streams.actions import decode_action
from hourglass.workflow.streams.feed_updates import NO_PRICE, TimedPrice, UpdateRule

MAX_UPDATE_GAS = 5_000_000
"""The most gas that an update of several keys uses. Further keys go into another transaction."""
REREAD_INTERVAL_S = 60
"""The time after which the feed is read again, because a guard's resume or a reorg can remove its prices."""
MAX_OTHER_STREAM_REJECTIONS = 3
"""The number of values that a feed may reject as another stream's, without accepting any, before the command ends."""


@dataclass(slots=True)
class FeedUpdater:
    """Keeps one feed up to date, paying gas from the given account."""

    payer: Payer
    feed: Address
    rule: UpdateRule
    payload: bytes = b""
    """The payload of the executions whose values are submitted."""
    is_single_run: bool = False
    """True if no later value will follow, so that a failed update must fail the command."""
    keys: Mapping[bytes, str] = field(default_factory=dict)
    """The keys to update in a keyed feed, by ID. Empty for a feed of single values."""
    _stored: dict[bytes, TimedPrice] = field(default_factory=dict)
    _stored_until: int = 0
    """The stream time at which `_stored` expires."""
    _can_halt: bool | None = None
    _is_forwarder: bool = False
    _last_error: str = ""
    _other_stream_rejections: int = 0
    _has_updated: bool = False

    @property
    def _deploy_command(self) -> str:
        return f"hourglass deploy {'keyed' if self.keys else 'stream'}-feed"

    async def check(self) -> None:
        """Check that the address has a feed of the right kind for this payload. Raises ConfigError otherwise."""
        try:
            state = await self._read_first()
        except ChainError as error:
            if error.reason is not Reason.CONTRACT_MISSING:
                raise
            raise unknown_name_error(
                f"{error.detail.removesuffix('.')}: check the address, or select the feed's chain with --chain."
            ) from None
        if state.payload_hash != keccak(self.payload):
            accepted = (
                "an empty payload"
                if state.payload_hash == keccak(b"")
                else f"the payload whose hash is 0x{state.payload_hash.hex()}"
            )
            raise invalid_config_error(
                f"The feed {self.feed} accepts only values of executions with {accepted}, which differs from "
                f"--input. Pass the feed's payload, or deploy a feed with `{self._deploy_command} --input`."
            )

    async def _read_first(self) -> FeedPrices:
        try:
            state = await read_forwarder(self.payer.chain, self.feed)
            self._is_forwarder = True
        except ChainError as error:
            if error.reason is not Reason.CONTRACT_MISSING:
                raise
            return await read_prices(self.payer.chain, self.feed, {} if self.keys else {SINGLE: NO_PRICE})
        return state

    async def _forward_if_due(self, proof: StreamProof) -> StreamProof | None:
        """Submit a tick's calls, unless the forwarder has acted since the operators read the chain."""
        try:
            action = decode_action(proof.signed.value)
        except ValueError as error:
            raise invalid_config_error(
                f"{self.feed} is a forwarder, but the phase is not a `watch`."
            ) from error
        try:
            if action and is_due(action, (await read_forwarder(self.payer.chain, self.feed)).stored[SINGLE]):
                await self.payer.send(build_update_call(self.feed, proof), "Making the calls")
                return proof
        except ChainError as error:
            if isinstance(error, RevertedError) and error.reason is Reason.CALL_FAILS and error.data:
                error.detail = CallNames.of_project().explain(error_text(error.data))
            if self.is_single_run:
                raise
            self.payer.progress.note(f"Could not make the calls of {proof.signed.time}: {error}")
        return None

    async def update_if_due(self, proof: StreamProof) -> StreamProof | None:
        """Submit the values whose update is due. Return the proof of the submitted values, or None if there are none.

        A failed update is not retried, because the next value gives another opportunity. Raises ChainError if this
        is a single run, and ConfigError if the feed can never accept this stream's values.
        """
        if self._is_forwarder:
            return await self._forward_if_due(proof)
        new = prices_in(proof)
        sent = list[StreamProof]()
        if proof.signed.time >= self._stored_until:
            self._stored = {}
            self._stored_until = proof.signed.time + REREAD_INTERVAL_S
        if not self.rule.due_keys(new, self._stored):
            return None
        try:
            # Read the feed again, because another account may have updated it.
            if self._can_halt is None:
                self._can_halt = await read_bound(self.payer.chain, self.feed, bool(self.keys)) is not None
            prices = await read_prices(self.payer.chain, self.feed, new, self._can_halt)
            self._stored |= prices.stored
            due = self.rule.due_keys(new, self._stored)
            allowed = [id for id in due if id not in prices.out_of_bounds]
            while allowed:
                sent.append(await self._send(proof, allowed))
                prices = prices.after(prices_in(sent[-1]))
                self._stored |= prices.stored
                allowed = allowed[len(prices_in(sent[-1])) :]
            if prices.halted:
                names = [name for id, name in self.keys.items() if id in prices.halted]
                raise ChainError(Reason.CONSUMER_FAILED, describe_halt(names))
            if skipped := ", ".join(
                self.keys.get(id, "the stream") for id in due if id in prices.out_of_bounds
            ):
                raise ChainError(
                    Reason.CONSUMER_FAILED, f"The feed's bounds do not allow the value of {skipped}."
                )
            self._last_error = ""
        except ChainError as error:
            if self._record_failure(error):
                raise invalid_config_error(
                    f"The feed {self.feed} is for another workflow, creator, phase or operator set. See its stream "
                    f"with `hourglass consumer`, or deploy a feed with `{self._deploy_command}`."
                ) from error
            if self.is_single_run:
                raise
            if (message := str(error)) != self._last_error:
                self.payer.progress.note(
                    f"Could not update the feed with the price of {proof.signed.time}: {message}"
                )
            self._last_error = message
        return replace(proof, keyed=tuple(entry for part in sent for entry in part.keyed)) if sent else None

    def _record_failure(self, error: ChainError) -> bool:
        """Record a failed update. Return True if the feed must be for another stream."""
        if self._has_updated or not isinstance(error, RevertedError) or error.error_name != "OtherStream":
            return False
        self._other_stream_rejections += 1
        return self.is_single_run or self._other_stream_rejections >= MAX_OTHER_STREAM_REJECTIONS

    async def _send(self, proof: StreamProof, ids: list[bytes]) -> StreamProof:
        """Submit as many of the IDs as fit in one transaction, and return their proof."""
        if self.keys:
            proof, _ = await fit_update(
                self.payer.chain, self.payer.address, self.feed, proof, ids, MAX_UPDATE_GAS
            )
        await self.payer.send(build_update_call(self.feed, proof), "Updating the feed")
        self._has_updated = True
        return proof
