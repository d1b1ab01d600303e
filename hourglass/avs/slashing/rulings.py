"""Decides whether a certificate supports an arbiter's ruling that its value was false."""

from hourglass.avs.slashing.signed_values import SignedValue
from hourglass.avs.slashing.slasher import Exposure, Slash


def is_founded(slash: Slash, signed: SignedValue, current: Exposure) -> bool:
    """Return True if accusing the value's signers before the current slasher would propose exactly this slash.

    Another slasher or date could take stake twice, or too late. Whether the value was false is not judged.
    """
    return (
        not signed.excuse
        and current.terms is not None
        and slash.operator in signed.signers
        and (slash.slasher, slash.id) == (current.slasher.address, signed.ruling_id(slash.operator))
        and slash.expires_at == signed.table.reference_timestamp + current.terms.evidence_lifetime_s
    )
