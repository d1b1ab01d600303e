"""Pushes a stream's values to a `StreamFeed` when the price deviates or the heartbeat expires.

This serves contracts that read the feed without submitting a signed value themselves.
"""

from dataclasses import dataclass

from hourglass.certificate.stream_proofs import StreamProof
from hourglass.cli.common.refusals import unknown_name
from hourglass.cli.common.screen import note
from hourglass.cli.common.sending import Payer
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.stream_feed import read_feed, updating
from hourglass.reasons import Reason
from hourglass.workflow.feed_updates import NO_ANSWER, Answer, UpdateRule, answer_in
from hourglass.workflow.identifiers import Address


@dataclass(slots=True)
class FeedUpdates:
    """Keeps one `StreamFeed` up to date, paying gas from the given account."""

    payer: Payer
    feed: Address
    rule: UpdateRule
    _known: Answer = NO_ANSWER
    _told: str = ""

    async def check(self) -> None:
        """Check that a `StreamFeed` exists at the address. Raises ConfigError(UNKNOWN_NAME) otherwise."""
        try:
            await read_feed(self.payer.chain, self.feed)
        except ChainError as error:
            if error.reason is not Reason.CONTRACT_MISSING:
                raise
            chain_id = self.payer.chain.chain_id
            raise unknown_name(
                f"Chain {chain_id} has no StreamFeed at {self.feed}: check the address, or select the feed's chain "
                "with --chain."
            ) from None

    async def bring(self, proof: StreamProof) -> bool:
        """Submit this value if an update is due, and return True if the feed was updated.

        A failed update is not retried, because the next value gives another opportunity.
        """
        new = answer_in(proof.signed)
        if not self.rule.is_due(new, self._known):
            return False
        try:
            # Read the feed again, because another account may have updated it.
            self._known = (await read_feed(self.payer.chain, self.feed)).latest
            if not self.rule.is_due(new, self._known):
                return False
            await self.payer.send(updating(self.feed, proof), "Updating the feed")
        except ChainError as error:
            if (message := str(error)) != self._told:
                note(f"Could not update the feed with the price of {new.time}: {message}")
            self._told = message
            return False
        self._known, self._told = new, ""
        return True
