"""The exception hierarchy.

```
HourglassError
├── DefinitionError (ValueError)    a workflow definition is invalid
├── ConfigError (ValueError)        a setting or key cannot be used
├── DecodeError (ValueError)        received bytes are not a valid message
├── RefusedError                    a peer's request or response failed verification
├── PointError (ValueError)         a curve point is invalid
├── ChainError (ConnectionError)    an RPC request failed
│   └── RevertedError               a contract call reverted
├── BusError (ConnectionError)      a bus operation failed
├── WebhookError (ConnectionError)  an alert could not be delivered
├── HandlerError (RuntimeError)     a handler failed
│   └── PermanentError              a handler says that retrying cannot help
├── ExecutionError (RuntimeError)   an execution failed or was cancelled
├── ReleaseError                    a release cannot be built, opened or installed
└── SignerError (RuntimeError)      the signer refuses or is unable to sign
```

Expected outcomes (duplicate, late, not a member) are return values. Exceptions are for failures that the caller cannot
handle locally.
"""

from hourglass.reasons import Reason


class HourglassError(Exception):
    """Base class of all errors that Hourglass raises deliberately.

    `reason` is the reason code, and `detail` describes the specific case without secrets. The string form consists of
    the reason's summary, the detail and the remedy.
    """

    def __init__(self, reason: Reason, detail: str = "") -> None:
        super().__init__(reason, detail)
        self.reason = reason
        self.detail = detail
        self.advice = reason.advice
        """Advice on how to fix the error. Code that catches the error may replace the advice with a more specific text.
        """

    def __str__(self) -> str:
        detail = f" {self.detail}" if self.detail else ""
        return f"{self.reason.summary}{detail} → {self.advice}"


class DefinitionError(HourglassError, ValueError):
    """Raised for an invalid workflow definition. `detail` names the phase and the problem.

    `rule` is the name of the contract's equivalent custom error, or empty if only Python checks the rule.
    """

    def __init__(self, detail: str, rule: str = "") -> None:
        super().__init__(Reason.INVALID_DEFINITION, detail)
        self.rule = rule


class ConfigError(HourglassError, ValueError):
    """Raised when a configuration or key cannot be used."""


class DecodeError(HourglassError, ValueError):
    """Raised when received bytes are not a valid message."""


class RefusedError(HourglassError):
    """Raised when a peer's request or response fails verification."""


class PointError(HourglassError, ValueError):
    """Raised when a received curve point is invalid."""

    def __init__(self, detail: str) -> None:
        super().__init__(Reason.INVALID_POINT, detail)


class ChainError(HourglassError, ConnectionError):
    """Raised when an RPC request fails or its response cannot be trusted."""


class RevertedError(ChainError):
    """Raised when a contract call or transaction reverts.

    Attributes:
        error_name: The name of the contract's custom error, if known.
        is_foretold: True if the revert is only predicted from pending transactions, which may never be mined.
        was_mined: True if the transaction was mined, so its gas was spent.
        data: The raw revert data, for errors that only the caller can decode.
    """

    def __init__(self, reason: Reason, error_name: str, detail: str = "", data: bytes = b"") -> None:
        super().__init__(reason, detail or error_name)
        self.error_name = error_name
        self.data = data
        self.is_foretold = False
        self.was_mined = False


class BusError(HourglassError, ConnectionError):
    """Raised when a bus operation, such as publishing or reading a message, fails."""


class WebhookError(HourglassError, ConnectionError):
    """Raised when an alert cannot be delivered to the webhook."""


class HandlerError(HourglassError, RuntimeError):
    """Raised when a handler raises an exception, times out, crashes or returns an invalid value."""

    frames = ""
    """The frames of the author's code in which the exception was raised, one on each line. May be empty."""


class PermanentError(HandlerError):
    """Raise this in a handler if retrying cannot help: `raise PermanentError("unknown account")`.

    The operator does not run the handler again for this phase of this execution, even in later attempts. The chain
    still waits for the last attempt's deadline, and then applies `on_failure`. In a tick, the operator gives up only
    that tick. In a condition's function or a reducer, the exception is retried like any other.

    Args:
        message: The explanation that `hourglass why` shows. It is public.
    """

    def __init__(self, message: str = "") -> None:
        super().__init__(Reason.PERMANENT_ERROR, message)
        self.args = (message,)  # pickling passes these to the constructor

    def __str__(self) -> str:
        return str(self.detail)


class ExecutionError(HourglassError, RuntimeError):
    """Raised when an execution failed or was cancelled. `detail` is the explanation that `hourglass why` prints."""

    def __str__(self) -> str:
        return f"{self.detail} → {self.advice}"


class ReleaseError(HourglassError):
    """Raised when a release's bundle cannot be built or opened, or its dependencies cannot be installed."""


class SignerError(HourglassError, RuntimeError):
    """Raised when the signer refuses to sign, or its journal or key is unavailable."""
