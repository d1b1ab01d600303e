"""Sends a stream's values to a `StreamFeed` contract when the price has moved enough or the last update is too old.

Other contracts can then read the feed without first submitting a signed value.
"""

from dataclasses import dataclass

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import Payer
from hourglass.cli.common.usage_errors import unknown_name_error
from hourglass.errors import ChainError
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
    _latest_answer: TimedPrice = NO_PRICE
    _last_error: str = ""

    async def check(self) -> None:
        """Check that a `StreamFeed` exists at the address. Raises ConfigError(UNKNOWN_NAME) otherwise."""
        try:
            await read_feed(self.payer.chain, self.feed)
        except ChainError as error:
            if error.reason is not Reason.CONTRACT_MISSING:
                raise
            chain_id = self.payer.chain.chain_id
            raise unknown_name_error(
                f"Chain {chain_id} has no StreamFeed at {self.feed}: check the address, or select the feed's chain "
                "with --chain."
            ) from None

    async def update_if_due(self, proof: StreamProof) -> bool:
        """Submit this value if an update is due, and return True if the feed was updated.

        A failed update is not retried, because the next value gives another opportunity.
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
            if (message := str(error)) != self._last_error:
                print_note(f"Could not update the feed with the price of {new.time}: {message}")
            self._last_error = message
            return False
        self._latest_answer, self._last_error = new, ""
        return True
