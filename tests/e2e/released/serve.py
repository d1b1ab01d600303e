"""A local network of an earlier release, whose code this script runs on.

    PYTHONPATH=RELEASE python serve.py WORKFLOW

prints where the network is, then stops each node whose name it reads, as its operator would.
"""

import asyncio
import json
import sys
from pathlib import Path
from typing import Any

import yaml

import hourglass

# This program runs with the code of a release. Up to 0.7.0, local networks were part of the test kit.
if Path(hourglass.__file__).with_name("localnet").is_dir():
    from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
else:
    from hourglass.testing.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local

STAKES = (400, 300, 300)
MOVED = ("operator", "operator_key", "journal", "operator_sets")
SIGNED_APART = (0, 1)
"""Agents whose keys and journal are with a signer."""
TRUSTED = {"journal_trusted_s": 600}
"""The setting for a planned restart: on a busy machine one takes longer than a minute."""


def move_keys_out(process: Any, operator: str) -> Any:
    """Move an agent's keys and journal into a signer's settings; the signer."""
    path = process.log.parent / "config.yaml"
    found = yaml.safe_load(path.read_text())
    folder = path.parent / "signer"
    folder.mkdir(mode=0o700)
    socket = str(folder / "signer.sock")
    chain = {name: found["chain"][name] for name in ("chain_id", "state_machine")}
    moved = {name: found.pop(name) for name in MOVED if name in found}
    settings = {"listen": {"socket": socket}, **TRUSTED, **chain, **moved}
    (folder / "config.yaml").write_text(yaml.safe_dump(settings))
    found["operator_sets"] = [
        {"avs": operator_set["avs"], "number": operator_set["number"]}
        for operator_set in settings["operator_sets"]
    ]
    found["signer"] = {"operator": operator, "socket": socket}
    path.write_text(yaml.safe_dump(found))
    return type(process)(
        "signer", ("signer", "serve", "--config", str(folder / "config.yaml")), folder / "log.jsonl"
    )


async def main(workflow: str) -> None:
    """Serve until standard input ends."""
    signers: dict[str, Any] = {}

    async def prepare(network: LocalNetwork) -> None:
        for number in SIGNED_APART:
            node = network.agents[number]
            signer = move_keys_out(node.process, str(node.account.address))
            await signer.start()
            signers[f"signer-{number + 1}"] = signer
        path = network.agents[-1].process.log.parent / "config.yaml"
        path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | TRUSTED))

    operators = tuple(
        OperatorPlan(f"operator-{number}", stake, (workflow,)) for number, stake in enumerate(STAKES, 1)
    )
    plan = NetworkPlan(operators, aggregators=2, secured=True)
    async with start_local(plan, prepare=prepare) as network:
        nodes = {node.name: node.process for node in (*network.agents, *network.aggregators)} | signers
        told = {
            "folder": str(network.folder),
            "bus": str(network.nats.folder),
            "port": network.nats.port,
            "user": network.anvil.accounts[-1].secret.hex(),
            "settings": {name: str(Path(node.arguments[-1])) for name, node in nodes.items()},
        }
        sys.stdout.write(json.dumps(told) + "\n")
        sys.stdout.flush()
        while name := (await asyncio.to_thread(sys.stdin.readline)).strip():
            await nodes[name].stop()
            sys.stdout.write(f"{name}\n")
            sys.stdout.flush()
        for signer in signers.values():
            await signer.kill()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
