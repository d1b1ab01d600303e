"""Scales the made-up stakes of a test network to what a workflow requires in production."""

from collections.abc import Sequence


def scale_stakes(weights: Sequence[int], required: int) -> tuple[int, ...]:
    """Return the weights. If their total is below `required`, multiply them so that it is at least twice that."""
    total = sum(weights)
    factor = 1 if total >= required else -(-2 * required // total)
    return tuple(weight * factor for weight in weights)
