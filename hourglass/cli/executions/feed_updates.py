"""Sends a stream's values to a `StreamFeed` contract when the price has moved enough or the last update is too old.

Other contracts can then read the feed without first submitting a signed value.
"""

from dataclasses import dataclass

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import Payer
from hourglass.cli.common.usage_errors import invalid_config_error, unknown_name_error
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.stream_feed import build_update_call, read_feed
from hourglass.reasons import Reason
from hourglass.workflow.feed_updates import NO_PRICE, TimedPrice, UpdateRule, decode_price
from hourglass.workflow.identifiers import Address


@dataclass(slots=True)
class FeedUpdater:
    """Keeps one `StreamFeed` up to date, paying gas from the given account."""

    payer: Payer
    feed: Address
    rule: UpdateRule
    payload: bytes = b""
    """The payload of the executions whose values are submitted."""
    is_single_run: bool = False
    """True if no later value will follow, so that a failed update must fail the command."""
    _latest_answer: TimedPrice = NO_PRICE
    _last_error: str = ""

    async def check(self) -> None:
        """Check that the address has a `StreamFeed` for this payload. Raises ConfigError otherwise."""
        try:
            found = await read_feed(self.payer.chain, self.feed)
        except ChainError as error:
            if error.reason is not Reason.CONTRACT_MISSING:
                raise
            chain_id = self.payer.chain.chain_id
            raise unknown_name_error(
                f"Chain {chain_id} has no StreamFeed at {self.feed}: check the address, or select the feed's chain "
                "with --chain."
            ) from None
        if found.payload_hash != keccak(self.payload):
            accepted = (
                "an empty payload"
                if found.payload_hash == keccak(b"")
                else f"the payload whose hash is 0x{found.payload_hash.hex()}"
            )
            raise invalid_config_error(
                f"The feed {self.feed} accepts only values of executions with {accepted}, which differs from "
                "--input. Pass the feed's payload, or deploy a feed with `hourglass deploy stream-feed --input`."
            )

    async def update_if_due(self, proof: StreamProof) -> bool:
        """Submit this value if an update is due, and return True if the feed was updated.

        A failed update is not retried, because the next value gives another opportunity. Raises ChainError if this
        is a single run, and ConfigError if the feed can never accept this stream's values.
        """
        new = decode_price(proof.signed)
        if not self.rule.is_update_due(new, self._latest_answer):
            return False
        try:
            # Read the feed again, because another account may have updated it.
            self._latest_answer = (await read_feed(self.payer.chain, self.feed)).latest
            if not self.rule.is_update_due(new, self._latest_answer):
                return False
            await self.payer.send(build_update_call(self.feed, proof), "Updating the feed")
        except ChainError as error:
            if isinstance(error, RevertedError) and error.error_name == "OtherStream":
                raise invalid_config_error(
                    f"The feed {self.feed} is for another workflow, creator, phase or operator set. See its stream "
                    "with `hourglass consumer`, or deploy a feed with `hourglass deploy stream-feed`."
                ) from error
            if self.is_single_run:
                raise
            if (message := str(error)) != self._last_error:
                print_note(f"Could not update the feed with the price of {new.time}: {message}")
            self._last_error = message
            return False
        self._latest_answer, self._last_error = new, ""
        return True
