"""`hourglass performer`: serves a workflow's Python handlers as a gRPC performer."""

import asyncio
import os
from contextlib import aclosing
from pathlib import Path
from typing import Annotated

import typer

from hourglass.cli.common.arguments import duration_option
from hourglass.cli.common.signals import print_ready, run_until_signal
from hourglass.settings.usage_errors import invalid_config_error

GRACE_S = 10.0
"""How long running handlers may take to finish after a stop signal."""

app = typer.Typer()


@app.command()
def serve(
    workflow: Annotated[
        str,
        typer.Argument(
            metavar="WORKFLOW",
            help="The workflow: MODULE:NAME or FILE.py:NAME. The name may be omitted if there is only one.",
        ),
    ],
    listen: Annotated[
        str,
        typer.Option(
            "--listen",
            help="Listen address as host:port. In a container, use 0.0.0.0:8080. There is no authentication.",
        ),
    ] = "127.0.0.1:8080",
    timeout: Annotated[
        float,
        duration_option(
            "--timeout",
            min=0.001,
            help="Timeout for each handler call, in seconds or as a duration such as 10m.",
        ),
    ] = 600.0,
    egress: Annotated[
        Path | None,
        typer.Option(
            "--egress",
            help="A YAML file with the contents of an agent's `egress` setting: secrets, private hosts and limits for "
            "`ctx.http`. Default: public hosts and no secrets.",
        ),
    ] = None,
) -> None:
    """Serve a workflow's handlers as a gRPC performer until Ctrl-C or SIGTERM.

    The performer works with this project's agents and with stock Hourglass. The handler marked `@workflow.task` runs
    TaskMailbox tasks, and the other handlers run phases. Handlers inherit this command's environment. The command
    prints `ready` and the port once it accepts requests.
    """
    asyncio.run(run_until_signal(_serve(workflow, listen, timeout, egress), GRACE_S))


async def _serve(workflow: str, listen: str, timeout_s: float, egress_file: Path | None) -> None:
    from agent.egress.config import EgressConfig
    from agent.egress.egress import LocalEgress
    from agent.host.client import Host
    from agent.host.messages import HostSettings
    from agent.performers.avs_process import INHERITED_VARIABLES
    from agent.performers.python import PythonPerformer
    from hourglass.cli.common.log_setup import set_up_logs
    from hourglass.secrets.files import register_environment_secrets
    from hourglass.settings.loading import load_settings

    try:
        from agent.performers.grpc_server import serve_performer
    except ImportError as error:
        raise invalid_config_error(
            f"`performer serve` needs {error.name}: install hourglass-workflow[grpc]."
        ) from error
    set_up_logs()
    register_environment_secrets(
        "environment", {name: os.environ[name] for name in os.environ.keys() - INHERITED_VARIABLES}
    )
    policy = EgressConfig() if egress_file is None else load_settings(egress_file, EgressConfig)
    async with (
        aclosing(Host(HostSettings(egress=policy))) as host,
        PythonPerformer.start((workflow,), dict(os.environ), egress=LocalEgress(host)) as performer,
        serve_performer(performer, listen, timeout_s, GRACE_S) as port,
    ):
        print_ready(port)
        await asyncio.Event().wait()
