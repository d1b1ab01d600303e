"""`hourglass avs init`: writes a new AVS file."""

import json
import textwrap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Annotated

import typer
import yaml

from hourglass.avs.config import DEFAULT_FEES, TESTNET_FEES
from hourglass.avs.networks import CHAIN_IDS
from hourglass.cli.avs.files import DEFAULT_AVS_FILE, AvsFile
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.screen import print_note
from hourglass.settings.usage_errors import file_errors
from hourglass.workflow.identifiers import ZERO_ADDRESS

PLACEHOLDER = str(ZERO_ADDRESS)
TEMPLATE = """\
# The desired state of the AVS. Review it with `hourglass avs plan`, and launch or change it with `hourglass avs apply`.

name: my-avs
metadata_uri: https://example.org/avs.json # the description that EigenLayer's app shows
owner: "{owner}" # controls the timelocks; use a Safe that exists on every chain
guardian: "{guardian}" # can stop deliveries and feeds at once
timelock_delay_s: {delay}
key:
  file: {key} # pays for the deployments, and receives no role

chain: # the state machine's chain; `fees` and the slashing of double-signing need Ethereum here, or Sepolia
{source}
{tables}
{destinations}

operator_sets:
  - id: 1
    curve: bn254
    strategies: ["{strategy}"]
    min_stake: {min_stake} # the least total stake, in shares
{staleness}\
operators: {operators} # the accounts that may register; at 66.67%, four with equal stakes tolerate one outage
aggregators: {aggregators}
aggregator_urls: {aggregator_urls} # each aggregator's status API, by account, for authors and payers
creators: {creators} # the accounts that may register workflows

{slashing}

fees: # payers are charged for gas at cost, so these prices pay only for work
{fees}

bus:
  url: {bus}
  {bus_folder} # `apply` creates the bus's certificate authority here; for someone else's bus, set ca_file instead
"""
OWN_TABLES = "tables: own # the AVS keeps its operator tables, and needs no off-chain service of EigenLayer's"
TRANSPORTED_TABLES = "tables: eigenlayer # every result depends on EigenLayer's off-chain transporter"
STALENESS = (
    "max_staleness_s: 12d13h # a stream of 102 hours can then start on a weekly table that is a day late"
)
DESTINATIONS = """\
chains: # destination chains: {names}
  - operator_set: 1
{table_age}{destination}"""
TABLE_AGE = (
    "    max_table_age_s: 12d13h # as max_staleness_s, so that deliveries last as long as the tables\n"
)
SLASHING = """\
slashing: # double-signing is slashed; a change replaces the slasher, which takes 17.5 days on Ethereum
  vetoer: "{guardian}" # can veto a slash
  penalty: 50% # of the operator's allocated stake
  veto_window_s: {veto_window} # with ruling_s and a table's life, it must fit into 14 days less an hour
  ruling_s: 10h
  {arbiter} # a Safe that may rule that a result was false; without one, a false result costs nothing"""


class Networks(Enum):
    """The pairs of chains whose EigenLayer addresses are built in."""

    testnet = "testnet"
    mainnet = "mainnet"


@dataclass(frozen=True, slots=True)
class Draft:
    """The values of a new AVS file. The defaults suit Ethereum."""

    source: Mapping[str, object]
    destination: Mapping[str, object]
    strategy: str
    owner: str = PLACEHOLDER
    guardian: str = PLACEHOLDER
    operators: Sequence[str] = ()
    aggregators: Sequence[str] = field(default=(PLACEHOLDER,))
    aggregator_urls: Mapping[str, str] = field(default_factory=dict)
    creators: Sequence[str] = ()
    """Default: the owner."""
    key: str = "deployer.key"
    delay: str = "2d"
    arbiter: str | None = None
    veto_window: str = "1d"
    bus: str = "tls://nats.example.org:4222"
    bus_folder: str | None = "bus"
    min_stake: str = "100 ether"
    fees: Mapping[str, object] = field(default_factory=DEFAULT_FEES.copy)
    has_destination: bool = False
    """Deliver to the destination chain. False writes it as a comment."""
    destination_names: Sequence[str] = ()
    """The known chains that could be destinations."""
    has_own_tables: bool = True
    has_slashing: bool = True
    """False writes the slashing terms as comments."""

    def text(self) -> str:
        """Return the file's contents."""

        def block(values: Mapping[str, object], indent: str) -> str:
            return textwrap.indent(yaml.safe_dump(dict(values), sort_keys=False), indent).rstrip()

        def optional(section: str, is_used: bool, purpose: str) -> str:
            if is_used:
                return section
            return f"# Uncomment to {purpose}:\n{textwrap.indent(section, '# ')}"

        names = [f"{name} ({CHAIN_IDS[name]})" for name in self.destination_names]
        destinations = DESTINATIONS.format(
            names=", ".join([*names, "any OP Stack chain"])
            if self.has_own_tables
            else "those of the transporter",
            table_age="" if self.has_own_tables else TABLE_AGE,
            destination=block(self.destination, "    "),
        )
        slashing = SLASHING.format(
            guardian=self.guardian,
            arbiter=f'arbiter: "{self.arbiter}"' if self.arbiter else '# arbiter: "0x..."',
            veto_window=self.veto_window,
        )
        return TEMPLATE.format(
            source=block(self.source, "  "),
            tables=OWN_TABLES if self.has_own_tables else TRANSPORTED_TABLES,
            destinations=optional(destinations, self.has_destination, "deliver results to a second chain"),
            staleness=f"    # With `tables: eigenlayer`, uncomment:\n    # {STALENESS}\n"
            if self.has_own_tables
            else f"    {STALENESS}\n",
            min_stake=self.min_stake,
            strategy=self.strategy,
            owner=self.owner,
            guardian=self.guardian,
            operators=json.dumps(list(self.operators)),
            aggregators=json.dumps(list(self.aggregators)),
            aggregator_urls=json.dumps(dict(self.aggregator_urls)),
            creators=json.dumps(list(self.creators or [self.owner])),
            key=json.dumps(self.key),
            delay=self.delay,
            slashing=optional(
                slashing, self.has_slashing, "slash on fixed terms. Until then, the owner can slash at will"
            ),
            fees=block(self.fees, "  "),
            bus=self.bus,
            bus_folder=f"folder: {json.dumps(self.bus_folder)}" if self.bus_folder else "# folder: bus",
        )


def _example_endpoint(name: str) -> dict[str, object]:
    return {"chain_id": CHAIN_IDS[name], "rpc_url": f"https://{name}.example.org"}


# The strategies' addresses come from the README of Layr-Labs/eigenlayer-contracts.
PRESETS = {
    Networks.mainnet: Draft(
        _example_endpoint("ethereum"),
        _example_endpoint("base"),
        strategy="0x93c4b944D05dfe6df7645A86cd2206016c51564D",  # stETH
        destination_names=("base", "op-mainnet"),
    ),
    Networks.testnet: Draft(
        _example_endpoint("sepolia"),
        _example_endpoint("base-sepolia"),
        strategy="0x424246eF71b01ee33aA33aC590fd9a0855F5eFbc",  # WETH, which anyone with test ether can get
        destination_names=("base-sepolia", "op-sepolia"),
        delay="1m",
        min_stake="0.01 ether",
        fees=TESTNET_FEES,
        has_slashing=False,
    ),
}


def init(
    file: AvsFile = DEFAULT_AVS_FILE,
    networks: Annotated[
        Networks,
        typer.Option(
            help="`testnet` for Sepolia, with little stake, low fees, a short timelock and slashing as a comment. "
            "`mainnet` for Ethereum. Base Sepolia or Base is written as a comment, with the ID of OP Sepolia or "
            "OP Mainnet."
        ),
    ] = Networks.testnet,
    owner: Annotated[str, typer.Option(help="The owner's address.", show_default=False)] = PLACEHOLDER,
    guardian: Annotated[str, typer.Option(help="The guardian's address.", show_default=False)] = PLACEHOLDER,
) -> None:
    """Write an AVS file to fill in."""
    owner, guardian = (str(parse_address_argument(address)) for address in (owner, guardian))
    with file_errors(f"{file} cannot be created"), file.open("x", encoding="utf-8") as opened:
        opened.write(replace(PRESETS[networks], owner=owner, guardian=guardian).text())
    print_note(
        f"Wrote {file}. → Replace the zero addresses and the example URLs, then run `hourglass avs plan`."
    )
