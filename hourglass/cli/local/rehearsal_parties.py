"""Plays the AVS's owner, the operators and the aggregators of `hourglass dev --rehearse`, with their own commands."""

import asyncio
import secrets
import shlex
from collections.abc import Collection, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import typer
import yaml

from hourglass.bls.signatures import ENTROPY_BYTES, SecretKey
from hourglass.cli.avs.rehearse import write_rehearsal_files
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import NETWORK_ENV_VAR
from hourglass.cli.common.output import UNLIMITED_WIDTH
from hourglass.cli.common.screen import err, out
from hourglass.cli.local.dev_output import print_with_time
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.development_chain import follow_clock
from hourglass.localnet.local_network import RELEASES_POLL_INTERVAL_S, NetworkPlan, OperatorPlan
from hourglass.localnet.nats_server import NatsServer, free_port
from hourglass.localnet.node_files import NodeFolder, encrypt_lightly
from hourglass.localnet.node_processes import NodeProcess
from hourglass.localnet.rehearsal import OPERATOR_STAKE, STRATEGY, Rehearsal
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address

MAX_STRATEGIES = 32
FAST_POLL_S = 0.25
"""The nodes' poll interval on fast blocks. With the default, finding a new schedule would take many blocks."""
APPLY = "avs apply --yes --key owner.key"
SEEDING_DELAY_S = 1
"""The timelock's delay with a destination chain, whose first table waits for it."""
AUTHOR = "hourglass-author"
"""The author's folder. Commands trust a link to a network file only in a private folder with this prefix."""


@dataclass(slots=True)
class Parties:
    """A rehearsal's parties. Each has its own folder and key in `folder`, and `stack` stops their processes."""

    stack: AsyncExitStack
    folder: Path
    rehearsal: Rehearsal
    plan: NetworkPlan
    nodes: list[NodeProcess] = field(default_factory=list)
    has_own_tables: bool = True
    """False launches an AVS with EigenLayer's tables, which the rehearsal transports."""

    @property
    def network_file(self) -> Path:
        """The author's network file."""
        return self.folder / AUTHOR / "network.yaml"

    async def run(
        self, party: str, line: str, project: Path | None = None, codes: Collection[int] = (Exit.FINE,)
    ) -> tuple[str, str]:
        """Show and run a party's command, in `project` if it is the author's. Return its output and its messages.

        If the exit code is not one of `codes`, print the messages, and exit with that code.
        """
        command = self._announce(party, line)
        network = self.folder / "network.yaml" if project is None else self.network_file
        code, output = await command.run(
            {NETWORK_ENV_VAR: str(network), "COLUMNS": str(UNLIMITED_WIDTH)}, project or self.folder
        )
        messages = command.log.read_text("utf-8", errors="replace")
        if code not in codes:
            err.print(messages.rstrip() or output, soft_wrap=True)
            raise typer.Exit(code if code > 0 else Exit.FAILED)
        return output, messages

    async def launch(self, required_stake: int) -> NatsServer:
        """Launch an AVS that fits the plan, let all parties join, and start its bus. Raises ConfigError."""
        plan = self.plan
        (source, destination) = self.rehearsal.chains
        port = plan.bus_port or await free_port()
        await self._write_avs_file(port, required_stake)
        print_with_time(
            "The owner launches an AVS with the default fees, on mocks of EigenLayer's contracts."
        )
        await self.run("owner", APPLY)
        print_with_time("Each party joins with its own key.")
        (self.folder / "author").rename(self.folder / AUTHOR).chmod(0o700)
        for operator in plan.operators:
            self._create_signing_keys(operator.name)
        sets = "".join(f" --operator-set {set_id}" for set_id in plan.operator_sets)
        other = f" --destination-rpc-url {destination.chain_id}={destination.rpc_url}" * (plan.chains > 1)
        options = {party.name: f"--allocate 100%{sets} --yes" for party in plan.operators}
        options |= {f"aggregator-{n + 1}": f"--as aggregator{other}" for n in range(plan.aggregators)}
        options[AUTHOR] = f"--as author{other}"
        line = "avs join invitation.yaml --folder {0} --key {0}/account.key --rpc-url {1} {2} -o json"
        async with asyncio.TaskGroup() as group:
            joins = [
                group.create_task(
                    self.run(name.removeprefix("hourglass-"), line.format(name, source.rpc_url, rest))
                )
                for name, rest in options.items()
            ]
        await source.mine()
        await (self._create_tables() if self.has_own_tables else self.rehearsal.transport_tables())
        requests = (
            joined.get("bus request")
            or f"--public-key agent-{joined['operator'][2:].lower()}={joined['bus public key']}"
            for joined in (parse_json(join.result()[0]) for join in joins)
        )
        await self.run("owner", f"bus init bus {' '.join(requests)}")
        bus = await self.stack.enter_async_context(NatsServer.start(self.folder / "bus", port, secured=True))
        await self.run("owner", "bus buckets bus")
        return bus

    async def _create_tables(self) -> None:
        print_with_time("The owner refreshes the operator table, because no aggregator runs yet.")
        await self.run("owner", APPLY)
        if self.plan.chains == 1:
            return
        print_with_time(
            "The owner installs that table on the second chain. Here, finality and the timelock take seconds."
        )
        await self.rehearsal.finalize()
        await self.run("owner", APPLY)
        await asyncio.sleep(SEEDING_DELAY_S)
        await self.rehearsal.chains[1].mine()
        await self.run("owner", APPLY)

    async def start_nodes(self) -> list[Anvil]:
        """Start the nodes, and return all chains. Raises ConfigError."""
        source = self.rehearsal.chains[0]
        plan = self.plan
        chains = list(self.rehearsal.chains[: plan.chains])
        for chain_id in set(plan.declared_chains).difference(own_chain.chain_id for own_chain in chains):
            chains.append(await self.stack.enter_async_context(Anvil.start(chain_id=chain_id)))
            await chains[-1].copy_from(source)
        for chain in chains[1:]:
            self.stack.callback(asyncio.create_task(follow_clock(chain, source)).cancel)
        read = [
            {"chain_id": c.chain_id, "rpc_url": c.rpc_url}
            for c in chains[1:]
            if c.chain_id in plan.declared_chains
        ]
        print_with_time(
            "The nodes start. Operators accept a release at once, not after hours or days of review."
        )
        for operator in plan.operators:
            releases = self._accept_releases(operator)
            # Another rehearsal on this machine has the same operators' addresses, but its own chain and signing keys.
            locks = str(self.folder / operator.name)
            self._add_node(operator.name, "agent", {"releases": releases, "chains": read, "key_locks": locks})
        for number in range(plan.aggregators):
            streams = {"public_streams": {"port": plan.streams_ports[number]}} if plan.streams_ports else {}
            self._add_node(f"aggregator-{number + 1}", "aggregator", streams)
        async with asyncio.TaskGroup() as group:
            for node in self.nodes:
                self.stack.push_async_callback(node.stop, at_once=True)
                group.create_task(node.start(folder=self.folder))
        return chains

    def _announce(self, party: str, line: str) -> NodeProcess:
        out.print(
            f"          {party}$ hourglass {line.removesuffix(' -o json')}", style="dim", soft_wrap=True
        )
        (log := self.folder / f"{party}.log").unlink(missing_ok=True)
        return NodeProcess(party, tuple(shlex.split(line)), log)

    async def _write_avs_file(self, bus_port: int, required_stake: int) -> None:
        plan = self.plan
        file = self.folder / "avs.yaml"
        # An operator has the same stake in every strategy of the mocks, and a table adds them up.
        count = max(1, -(-required_stake // (total := OPERATOR_STAKE * len(plan.operators))))
        if count > MAX_STRATEGIES:
            raise invalid_config_error(
                f"The project requires {required_stake // 10**18:,} ether of stake, but these operators have at most "
                f"{MAX_STRATEGIES * total // 10**18:,}. Raise --operators, or lower the stake for the rehearsal."
            )
        strategies = [STRATEGY, *(Address(keccak(bytes([n]))[-ADDRESS_BYTES:]) for n in range(1, count))]
        await write_rehearsal_files(
            self.folder, self.rehearsal, has_destination=plan.chains > 1, has_own_tables=self.has_own_tables
        )
        avs = yaml.safe_load(file.read_text("utf-8"))
        terms = avs["operator_sets"][0] | {"strategies": list(map(str, strategies))}
        avs["operator_sets"] = [
            terms | {"id": set_id, "curve": "ecdsa" if set_id in plan.ecdsa_sets else "bn254"}
            for set_id in plan.operator_sets
        ]
        for destination in avs.get("chains", ()):
            destination["operator_set"] = plan.operator_sets[0]
        if plan.chains > 1 and self.has_own_tables:
            avs["timelock_delay_s"] = SEEDING_DELAY_S
        del avs["aggregators"][plan.aggregators :]
        avs["aggregator_urls"] = {
            aggregator: avs["aggregator_urls"][aggregator] for aggregator in avs["aggregators"]
        }
        avs["bus"]["url"] = f"tls://127.0.0.1:{bus_port}"
        file.write_text(yaml.safe_dump(avs, sort_keys=False), "utf-8")

    def _create_signing_keys(self, operator: str) -> None:
        """Create the keys in advance, because `avs join` would spend seconds on each keystore's encryption."""
        folder = NodeFolder.make(self.folder, operator)
        password = secrets.token_urlsafe()
        folder.write_secret("keystore.password", password)
        for number in set(self.plan.operator_sets).difference(self.plan.ecdsa_sets):
            key = SecretKey.from_entropy(secrets.token_bytes(ENTROPY_BYTES))
            folder.write_secret(f"set-{number}.bn254.json", encrypt_lightly(key, password))

    def _accept_releases(self, operator: OperatorPlan) -> dict[str, Any]:
        folder = NodeFolder.make(self.folder, operator.name)
        releases = yaml.safe_load((folder.local_path / "agent.yaml").read_text("utf-8"))["releases"]
        # Real operators let no handler reach their own machine.
        egress: dict[str, Any] = operator.access.write(folder) | {"private_hosts": []}
        terms = {"delay_s": 0, "egress": egress, "environment": dict(operator.environment)}
        creators = [releases["creators"][0] | terms]
        return {
            **releases,
            **(operator.releases or {}),
            "creators": creators,
            "poll_interval_s": RELEASES_POLL_INTERVAL_S,
        }

    def _add_node(self, name: str, kind: str, additions: Mapping[str, Any]) -> None:
        file = self.folder / name / f"{kind}.yaml"
        settings = yaml.safe_load(file.read_text("utf-8")) | additions
        if (self.plan.block_s or 0) <= 1:
            settings["chain"]["poll_interval_s"] = FAST_POLL_S
        if self.plan.collector is not None:
            settings["tracing"] = {"endpoint": self.plan.collector, "service_name": name}
        file.write_text(yaml.safe_dump(settings, sort_keys=False), "utf-8")
        self.nodes.append(self._announce(name, f"{kind} run --config {name}/{kind}.yaml"))
