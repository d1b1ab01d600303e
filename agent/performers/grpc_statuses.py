"""Maps the gRPC status of a failed performer call to the reason code that the operator sees."""

import grpc

from hourglass.errors import HandlerError
from hourglass.reasons import Reason, reason_by_code
from hourglass.secrets.redaction import truncate

REASON_KEY = "hourglass-reason"
"""The trailing metadata key in which this project's gRPC server sends a reason code from `hourglass.reasons`."""
PERFORMER_REASONS = frozenset(
    {
        Reason.UNKNOWN_WORKFLOW,
        Reason.HANDLER_FAILED,
        Reason.HANDLER_TIMED_OUT,
        Reason.HANDLER_WRONG_TYPE,
        Reason.PERMANENT_ERROR,
        Reason.RESULT_TOO_LARGE,
        Reason.SECRET_IN_RESULT,
        Reason.PERFORMER_CRASHED,
        Reason.PERFORMER_UNSUITED,
    }
)
MAX_MESSAGE_LENGTH = 2_000


def describe_probe_error(error: grpc.aio.AioRpcError) -> str:
    """Describe a failed health check or StartSync call. Raises HandlerError(PERFORMER_UNSUITED) if access is denied."""
    match error.code():
        case grpc.StatusCode.UNAUTHENTICATED | grpc.StatusCode.PERMISSION_DENIED:
            raise to_handler_error(error) from None
        case code:
            return f"{code.name}, {sanitize(error.details() or '')}"


def to_handler_error(error: grpc.aio.AioRpcError) -> HandlerError:
    """Convert a gRPC error to a HandlerError.

    Callers must not chain the gRPC error as the cause, because its text may contain the request.
    """
    code = error.code()
    message = error.details() or ""
    detail = f"{code.name}, {sanitize(message)}"
    for key, value in error.trailing_metadata() or ():
        reason = reason_by_code(str(value)) if key == REASON_KEY else None
        if reason in PERFORMER_REASONS and reason is not None:
            return HandlerError(reason, sanitize(message))
    match code:
        case grpc.StatusCode.UNAVAILABLE:
            return HandlerError(
                Reason.PERFORMER_CRASHED, f"The performer may have started the task: {detail}"
            )
        case grpc.StatusCode.DEADLINE_EXCEEDED:
            return HandlerError(Reason.HANDLER_TIMED_OUT, detail)
        case (
            grpc.StatusCode.UNIMPLEMENTED
            | grpc.StatusCode.UNAUTHENTICATED
            | grpc.StatusCode.PERMISSION_DENIED
        ):
            return HandlerError(Reason.PERFORMER_UNSUITED, detail)
        case grpc.StatusCode.RESOURCE_EXHAUSTED if "larger than max" in message:
            return HandlerError(Reason.RESULT_TOO_LARGE, detail)
        case _:
            return HandlerError(Reason.HANDLER_FAILED, detail)


def sanitize(text: str) -> str:
    """Remove known secrets from text that another process produced, and truncate the text for logging."""
    return "".join(letter if letter.isprintable() else " " for letter in truncate(text, MAX_MESSAGE_LENGTH))
