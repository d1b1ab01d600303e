"""The public HTTP route that serves certified cross-chain reports."""

from collections.abc import Sequence
from http import HTTPStatus

from aiohttp import web

from aggregator.api.server import parse_execution_id
from aggregator.extensions.delivery.jobs.reports import ReportWork
from hourglass.common.bounded_json import parse_json
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.port import (
    DeliveryArguments,
)
from hourglass.settings.usage_errors import unknown_name_error
from hourglass.workflow.identifiers import ChainId, ExecutionId, PhaseIndex


def report_routes(jobs: Sequence[ReportWork]) -> list[web.RouteDef]:
    """Return the route that serves certified reports. `jobs` has one job for each destination chain.

    `hourglass workflow deliver --chain` uses this route, but anyone may call it. The node therefore asks operators to
    sign only after it has found the certified result on the source chain.
    """

    async def report(request: web.Request) -> web.Response:
        chain_id, arguments = _parse_report_request(
            parse_execution_id(request.match_info["id"]), await request.text()
        )
        try:
            job = next((job for job in jobs if job.chain_id == chain_id), None)
            if job is None:
                raise unknown_name_error(f"This aggregator does not serve chain {chain_id}.")
            certified = await job.deliveries.certify_report(arguments, job.turns.me)
        except HourglassError as error:
            refusal = {"reason": error.reason.code, "detail": error.detail}
            return web.json_response(refusal, status=HTTPStatus.CONFLICT)
        certificate = certified.certificate.encode()
        return web.json_response(
            {"report": f"0x{certified.report.hex()}", "certificate": f"0x{certificate.hex()}"}
        )

    return [web.post("/executions/{id}/reports", report)]


def _parse_report_request(execution_id: ExecutionId, body: str) -> tuple[ChainId, DeliveryArguments]:
    try:
        match parse_json(body):
            case {"chain_id": int(chain), "phase": int(phase), "number": int(number), "result": str(result)}:
                if 0 <= phase < 2**32 and 0 <= number < 2**64:
                    result_bytes = bytes.fromhex(result.removeprefix("0x"))
                    return ChainId(chain), DeliveryArguments(
                        execution_id, PhaseIndex(phase), number, result_bytes
                    )
            case _:
                pass
    except ValueError, RecursionError:
        pass
    example = '{"chain_id": 8453, "phase": 0, "number": <execution number>, "result": "0x…"}'
    raise web.HTTPBadRequest(text=f"Invalid request body. Expected JSON of the form {example}.")
