"""The keyword options that phase decorators share, and the types of the decorators."""

from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Protocol, TypedDict, overload

from hourglass.workflow.authoring.authored_phase import Handler, Phase
from hourglass.workflow.definition import Consumer
from hourglass.workflow.encoding.calls import Contract
from hourglass.workflow.identifiers import Address
from hourglass.workflow.phase_arguments import Duration
from hourglass.workflow.streams.keyed.tree import MerkleRoot
from hourglass.workflow.streams.latest import Latest


class PhaseKeywords(TypedDict, total=False):
    """Keyword options accepted by every phase, including `Workflow.combine`. See `Workflow` for their meaning."""

    avs: Address | str | None
    required_stake: int | str
    attempts: int
    on_failure: str | Phase[Any]
    run_if_skipped: bool
    stored: str
    calls_expire: Duration | None
    deliver_to: Consumer | Contract | Address | str | Sequence[Consumer | Contract | Address | str] | None


class DecoratorKeywords(PhaseKeywords, total=False):
    """Keyword options accepted by every phase decorator. See `Workflow` for their meaning."""

    after: Sequence[Phase[Any] | str]
    name: str | None
    decimals: int | None


class ResultDecorator(Protocol):
    """The decorator for a phase whose result is its handler's value. A `Decimal` becomes an integer."""

    @overload
    def __call__(self, handler: Handler[Decimal], /) -> Phase[int]: ...

    @overload
    def __call__[T](self, handler: Handler[T], /) -> Phase[T]: ...


class StreamDecorator(Protocol):
    """The decorator for a stream with the default reducer. The handler returns one integer, or one for each key."""

    @overload
    def __call__(self, handler: Handler[int | Decimal], /) -> Phase[Latest[int]]: ...

    @overload
    def __call__(
        self, handler: Handler[dict[str, int] | dict[str, Decimal]], /
    ) -> Phase[Latest[MerkleRoot]]: ...
