"""`hourglass agent`: run one operator's agent."""

from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path

import typer

from agent.conditions.remote_deliveries import DestinationReader, WatchedChains
from agent.config import AgentConfig
from agent.handlers import Handlers
from agent.journal.block_log import BlockLog, block_log_of
from agent.node import AgentNode, configured_operator_sets
from agent.node import run as run_agent
from agent.node_io import Connections
from agent.performers.code_files import CodeFiles
from agent.performers.opening import open_performer
from agent.reading.other_endpoints import connect_other_chains
from agent.releases.config import ReleasesConfig
from agent.releases.local_waiver import find_local_waiver
from agent.releases.opening import follow_releases
from agent.self_check.watch import run_self_checks
from agent.self_check.workers import WorkerCheck
from agent.signer.opening import open_signer
from agent.slashing.watch import warn_if_bus_ends_watch
from hourglass.bls.signatures import default_backend
from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.bus.nats_client import has_credentials
from hourglass.bus.nats_store import NatsStore
from hourglass.bus.permissions import node_inbox_prefix
from hourglass.chain.client import EvmChain
from hourglass.chain.config import destinations_of
from hourglass.chain.contracts.initiators import EvmInitiators
from hourglass.chain.tasks.mailbox import open_mailbox
from hourglass.cli.common.node_options import ConfigFile
from hourglass.cli.common.signals import ShutdownRequest, print_ready, run_node
from hourglass.cli.nodes import agent_releases
from hourglass.cli.nodes.node_start import prepare_node, register_secrets_for_redaction
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.extensions.schedules.contracts.client import open_schedules
from hourglass.settings.loading import load_node_settings
from hourglass.workflow.identifiers import Address, ChainId

app = typer.Typer()


@dataclass(slots=True)
class SettingsFile:
    """The settings file of a running agent."""

    path: Path | None
    latest: ReleasesConfig | None
    _previous: bytes | None = None
    _applied: bytes | None = None
    _failed: bytes | None = None

    def changed_releases(self) -> ReleasesConfig | None:
        """Return the new `releases` setting if the settings file has changed, and otherwise None.

        Each change is returned only once. Raises ConfigError, also once, if the new settings are invalid. Later calls
        try them again, because the cause may be temporary.
        """
        if self.path is None or self.latest is None or not self.path.is_file():
            return None
        try:
            content = self.path.read_bytes()
        except OSError:
            return None
        previous = self._previous
        self._previous = content
        # Wait until the file is stable for one poll: half of `delay_s: 24h` is also valid.
        if content != previous or content == self._applied:
            return None
        try:
            config = load_node_settings(self.path, AgentConfig)
        except Exception:
            if content == self._failed:
                return None
            self._applied = None
            self._failed = content
            raise
        self._applied = content
        self._failed = None
        self.latest = config.releases or self.latest.model_copy(update={"creators": ()})
        register_secrets_for_redaction(self.latest)
        return self.latest


@app.command()
def run(config: ConfigFile = None) -> None:
    """Run an operator's agent until Ctrl-C or SIGTERM.

    The agent receives requests from the bus, verifies each against the chain, runs your handlers and signs the results.
    It prints `ready` once it accepts requests, followed by the port of its status API if that is enabled. On shutdown,
    it finishes in-flight work for up to `stop_grace_s`; a second signal stops it immediately. Never run two agents with
    the same key.
    """
    stop = ShutdownRequest()
    run_node(_run(config, stop), stop)


app.command()(agent_releases.releases)
app.command()(agent_releases.review)
app.command()(agent_releases.approve)
app.command()(agent_releases.reject)


async def _run(path: Path | None, stop: ShutdownRequest) -> None:
    config = prepare_node(path, AgentConfig)
    files = CodeFiles(config.reload)
    async with (
        open_signer(config, default_backend()) as signer,
        open_performer(config, signer.operator, files, path) as performer,
        EvmChain.connect(config.chain, votes_on_head=True) as chain,
        warn_if_bus_ends_watch(chain, configured_operator_sets(config)),
        NatsBus.connect(resolve_bus_config(config)) as bus,
        AsyncExitStack() as stack,
    ):
        await chain.require_table_source()
        mailbox = await open_mailbox(chain, config.chain)
        # Open these contracts at startup, so that a wrong address fails now and not when a phase first needs a
        # delivery.
        deliveries = await open_deliveries(chain, config.chain)
        schedules = await open_schedules(chain, config.chain)
        initiators = EvmInitiators(chain, deliveries, schedules) if deliveries or schedules else None
        remotes = await _open_destinations(config, stack)
        others = connect_other_chains(config.chains, stack)

        def ready(node: AgentNode) -> None:
            stop.grace_s = config.stop_grace_s
            print_ready(node.port)
            node.group.create_task(run_self_checks(chain, config, node))

        changed_settings = SettingsFile(path, config.releases).changed_releases
        waiver = await find_local_waiver(config)
        releases = await stack.enter_async_context(
            follow_releases(config, chain, NatsStore(bus), path, changed_settings, waiver)
        )
        handlers = Handlers(performer, config.handler_timeout_s, files, releases)
        watched = WatchedChains(deliveries, remotes)
        workers = await WorkerCheck.start(config, has_waiver=waiver is not None)
        connections = Connections(
            chain,
            bus,
            signer,
            handlers,
            mailbox,
            watched,
            initiators,
            workers,
            others,
            _open_block_log(config),
        )
        await run_agent(config, connections, ready, stop.requested)


async def _open_destinations(config: AgentConfig, stack: AsyncExitStack) -> dict[ChainId, DestinationReader]:
    if not (destinations := destinations_of(config.chains)):
        return {}
    from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries

    return {
        ChainId(destination.chain_id): await stack.enter_async_context(
            open_remote_deliveries(destination.to_chain_config())
        )
        for destination in destinations
    }


def _open_block_log(config: AgentConfig) -> BlockLog:
    """Keep the log beside the journal. With a remote signer, the agent's only storage is the folder of its releases."""
    if config.journal is not None:
        return BlockLog(block_log_of(config.journal))
    return BlockLog(None if config.releases is None else block_log_of(config.releases.directory / "ticks"))


def resolve_bus_config(config: AgentConfig) -> BusConfig:
    """Return the agent's bus settings, with an inbox that tells it apart from the operator's agents for other AVSs.

    A consumer is named after the operator and the inbox, and a bus key determines the inbox. On a bus without
    authentication, the AVS takes the key's place. An agent with `operator_key` keeps the name that earlier releases
    use, because they can run with the same settings and look for a second agent only under that name.
    """
    bus = config.bus
    avss = {Address.parse(operator_set.avs) for operator_set in config.operator_sets}
    if has_credentials(bus) or bus.inbox_prefix or config.operator_key is not None or len(avss) != 1:
        return bus
    return bus.model_copy(update={"inbox_prefix": node_inbox_prefix(avss.pop().hex())})
