"""What operators put into files, and their tools into arguments: keystores, settings, DevKit's context and calls."""

import json
from pathlib import Path
from random import Random
from typing import Any

import yaml
from fuzzing.changes import below, some_text, some_tree
from fuzzing.engine import Target
from fuzzing.forms import JSON, TEXT, Form
from pydantic import BaseModel
from support import samples
from support.projects import devkit_project

from agent.config import AgentConfig
from agent.signer.config import SignerConfig
from aggregator.config import AggregatorConfig
from hourglass.cli.devkit.call import parse_call
from hourglass.cli.devkit.context import read_context
from hourglass.errors import ConfigError
from hourglass.keystores.bn254 import Bn254Keystore, read_keystore, write_keystore
from hourglass.keystores.ethereum import read_ethereum_keystore, write_ethereum_keystore
from hourglass.operations.network_config import NetworkConfig
from hourglass.settings.loading import check_settings, parse_raw_settings
from hourglass.settings.raw_settings import RawSettings

FILE = Path("settings.yaml")
PASSWORD = "pässword"
SALT, IV = bytes(range(32)), bytes(range(16))
QUICK = 2
"""scrypt's cost here. A keystore may ask for a gigabyte and some seconds, and gets it: an attempt of its own."""
COSTS = {"n": 64, "r": 16, "p": 4, "c": 1_000}
MOST = {"n": 2**23, "r": 2**20, "p": 16, "c": 10_000_000}
"""What is beyond these is refused before it costs anything."""


def _cheap(node: Any) -> Any:
    """With no key derivation that is allowed and takes long."""
    match node:
        case dict():
            return {key: _cost(key, value) if key in COSTS else _cheap(value) for key, value in node.items()}
        case list():
            return [_cheap(value) for value in node]
        case _:
            return node


def _cost(name: str, value: Any) -> Any:
    return value % COSTS[name] if type(value) is int and COSTS[name] < value <= MOST[name] else value


KEYSTORE = Form(JSON.read, lambda tree: JSON.write(_cheap(tree)), some_tree)


def _settings(name: str, model: type[BaseModel], *samples: Any) -> Target:
    return Target(
        f"{name}_settings",
        lambda data: check_settings(RawSettings(_values(data), FILE), model),
        (ConfigError,),
        JSON,
        tuple(JSON.write(sample) for sample in samples),
    )


def _values(data: bytes) -> Any:
    """What `yaml` would make of it, which takes a hundred times as long and is a target of its own."""
    try:
        return json.loads(data)
    except ValueError, RecursionError:
        return None


SET = {"avs": str(samples.SET.avs), "number": 1}
CHAIN = {
    "rpc_url": "https://rpc.example.org/key",
    "fallback_rpc_urls": ["https://other.example.org", "https://third.example.org"],
    "quorum": 2,
    "chain_id": 1,
    "state_machine": str(samples.MACHINE),
    "task_mailbox": str(samples.MACHINE),
    "eigenlayer": {"key_registrar": str(samples.MACHINE)},
}
BUS = {"url": "tls://nats.example.org:4222", "credentials_file": "operator.creds"}
KEY = {"file": "operator.json", "password_file": "password"}
WEB3SIGNER = {"web3signer": {"url": "https://signer.example.org", "address": str(samples.MACHINE)}}
BLS_KEY = {"keystore": "operator.bls.json", "password_file": "password"}
CERBERUS = {"cerberus": {"address": "localhost:50051", "public_key": "0x" + "11" * 192}}
AGENT = {
    "chain": CHAIN,
    "bus": BUS,
    "operator_key": KEY,
    "bls_key": BLS_KEY,
    "journal": "journal.sqlite",
    "operator_sets": [
        SET,
        SET | {"number": 2, "bls_key": CERBERUS},
        SET | {"number": 3, "ecdsa_key": WEB3SIGNER},
    ],
    "workflows": ["workflow.py:oracle"],
    "environment": {"PRICE_FEED_URL": "https://prices.example.org"},
}
PERFORMER = {"container": {"image": "performer:1", "environment": {"A": "b"}}}
REMOTE_SIGNER = {"operator": str(samples.MACHINE), "socket": "signer.sock"}
AGENT_WITHOUT_KEYS = {
    "chain": CHAIN, "bus": BUS, "signer": REMOTE_SIGNER, "operator_sets": [SET], "performer": PERFORMER
}  # fmt: skip
SIGNER = {
    "listen": {"socket": "signer.sock", "users": [1000]},
    "chain_id": 1,
    "state_machine": str(samples.MACHINE),
    "operator_key": KEY,
    "bls_key": BLS_KEY,
    "journal": "journal.sqlite",
    "operator_sets": [SET],
}
AGGREGATOR = {
    "chain": CHAIN,
    "bus": BUS,
    "key": KEY,
    "api": {"port": 9000},
    "pace": {"solicit_s": 0.5},
    "tasks": {"avss": [str(samples.MACHINE)]},
}
NETWORK = {
    "chain": CHAIN,
    "key": KEY,
    "aggregators": ["http://localhost:9000"],
    "names": {"0x" + "22" * 20: "me"},
}
YAML = b"""\
chain: {rpc_url: "https://a", chain_id: 0x1, state_machine: '0x5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a'}
aggregators: [&url http://localhost:9000, *url]
names:
  ? '0x2222222222222222222222222222222222222222'
  : !!str b
"""
WORDS_OF_YAML = (
    "2024-01-31", "2024-13-45", "1:30", "1_0.5e3", "0x", "0b", ".inf", "~", "yes", "&a", "*a", "*url", "<<:", "? ",
    "- ",     "!!int", "!!float", "!!timestamp", "!!binary", "!!set", "!!omap", "!!python/name:os.system", "!x", "|",
    ">", "%", "#", "{", "[", "}", ", ", ": ", "\t", "\n  ", "'", '"', "--- ", "...",
)  # fmt: skip


def _other_yaml(random: Random, text: str) -> str:
    """A word of it is another, or anything else that can happen to a text."""
    if random.random() < 0.3:
        return some_text(random, text)
    words = text.split(" ")
    at = below(random, len(words))
    words[at : at + below(random, 2)] = [WORDS_OF_YAML[below(random, len(WORDS_OF_YAML))]]
    return " ".join(words)


TARGETS = (
    *(
        Target(
            f"keystore_{kind.value}",
            lambda data: read_keystore(data, PASSWORD, samples.BACKEND),
            (ConfigError,),
            KEYSTORE,
            (write_keystore(samples.KEYS[0], PASSWORD, SALT, IV, samples.BACKEND, QUICK, kind),),
        )
        for kind in Bn254Keystore
    ),
    Target(
        "keystore_ethereum",
        lambda data: read_ethereum_keystore(data, PASSWORD),
        (ConfigError,),
        KEYSTORE,
        (write_ethereum_keystore(samples.SECRETS[0], PASSWORD, SALT, IV, QUICK),),
    ),
    _settings("agent", AgentConfig, AGENT, AGENT_WITHOUT_KEYS),
    _settings("signer", SignerConfig, SIGNER),
    _settings("aggregator", AggregatorConfig, AGGREGATOR),
    _settings("network", NetworkConfig, NETWORK),
    Target(
        "yaml",
        lambda data: check_settings(parse_raw_settings(data.decode("utf-8", "replace"), FILE), NetworkConfig),
        (ConfigError,),
        Form(TEXT.read, TEXT.write, _other_yaml),
        (YAML, yaml.safe_dump(NETWORK).encode()),
    ),
    Target(
        "devkit_context",
        lambda data: read_context(data.decode("utf-8", "replace")),
        (ConfigError,),
        JSON,
        (JSON.write({"context": devkit_project.context()}),),
    ),
    Target(
        "devkit_call",
        lambda data: parse_call(data.decode("utf-8", "replace")),
        (ConfigError,),
        JSON,
        (
            b'{"workflow": "execute", "name": "w", "input": "0x00", "wait": "true"}',
            b'{"signature": "(uint256,string[],(bytes4,bool))", "args": "(5,[a,\\"b\\"],(0x01020304,true))"}',
        ),
    ),
)
