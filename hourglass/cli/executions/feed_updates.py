"""Brings a stream's values to a `StreamFeed`, for readers who bring none themselves: when the price has moved, or the
feed's is old."""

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
    """One feed, and the account that pays for its updates."""

    payer: Payer
    feed: Address
    rule: UpdateRule
    _known: Answer = NO_ANSWER
    _told: str = ""

    async def check(self) -> None:
        """Raises ConfigError(UNKNOWN_NAME) if the address has no feed for streams."""
        try:
            await read_feed(self.payer.chain, self.feed)
        except ChainError as error:
            if error.reason is not Reason.CONTRACT_MISSING:
                raise
            chain_id = self.payer.chain.chain_id
            raise unknown_name(
                f"Chain {chain_id} has no StreamFeed at {self.feed}: name its --chain."
            ) from None

    async def bring(self, proof: StreamProof) -> bool:
        """Bring this value if it is due: whether the feed has got it. If that fails, the next value is a chance."""
        new = answer_in(proof.signed)
        if not self.rule.is_due(new, self._known):
            return False
        try:
            # Somebody else may have brought one.
            self._known = (await read_feed(self.payer.chain, self.feed)).latest
            if not self.rule.is_due(new, self._known):
                return False
            await self.payer.send(updating(self.feed, proof), "Bringing the price")
        except ChainError as error:
            if (said := str(error)) != self._told:
                note(f"The feed did not get the price of {new.time}: {said}")
            self._told = said
            return False
        self._known, self._told = new, ""
        return True
