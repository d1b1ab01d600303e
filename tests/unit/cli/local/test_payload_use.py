"""`hourglass dev` suggests `--input` only for workflows that read it, and `--no-wait` only for streams."""

from hourglass import Context, Workflow
from hourglass.cli.local.dev_output import execute_command
from hourglass.cli.local.plan import DEFAULT_WORKFLOW
from hourglass.project.workflow_files import load_workflow
from hourglass.workflow.authoring.authored_phase import Handler


def market_of(ctx: Context) -> str:
    return "".join(ctx.payload.decode() for _ in range(1))


async def constant(ctx: Context) -> str:
    return "payload"


async def number(ctx: Context) -> int:
    return 1


async def direct(ctx: Context) -> str:
    return ctx.payload.hex()


async def indirect(ctx: Context) -> str:
    return market_of(ctx)


def command_for(handler: Handler[str]) -> str:
    workflow = Workflow("mine")
    workflow.immediate(operator_set=1, threshold="66.67%", timeout=60)(handler)
    return execute_command("mine.py", workflow)


def test_input_is_suggested_only_if_a_handler_reads_it() -> None:
    assert command_for(constant) == "hourglass workflow execute mine"
    assert command_for(direct) == command_for(indirect) == "hourglass workflow execute mine --input PAYLOAD"


def test_only_a_stream_is_executed_without_waiting() -> None:
    stream, series = Workflow("stream"), Workflow("series")
    stream.continuous(operator_set=1, threshold="66.67%", timeout="1d", interval=10, keep="latest")(number)
    series.continuous(operator_set=1, threshold="66.67%", timeout=60, interval=10, updates=3)(number)
    assert execute_command("mine.py", stream) == "hourglass workflow execute stream --no-wait"
    assert execute_command("mine.py", series) == "hourglass workflow execute series"


def test_the_example_gets_a_market_that_its_feed_serves() -> None:
    assert execute_command(DEFAULT_WORKFLOW, load_workflow(DEFAULT_WORKFLOW)).endswith(" --input ETH/USD")
