"""A project's contracts on a chain that is not a local one: deployed once, and beside what is there already."""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from earlier_templates import write_fixed_call_monitor_project

from hourglass.bls.signatures import SecretKey
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.encoding.codec import load_contract
from hourglass.client.progress import ClientProgress
from hourglass.errors import ConfigError
from hourglass.extensions.delivery.contracts.trust_policy import TrustPolicy
from hourglass.localnet.anvil import Anvil
from hourglass.localnet.deployment import OperatorRegistration, deploy_local
from hourglass.localnet.local_network import start_destination_chain
from hourglass.localnet.project.contracts import deploy_locally
from hourglass.operations.feeds.consumers import ConsumerDeployer
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.feeds.unguarded_consumers import is_unguarded_consumer
from hourglass.operations.network_config import network_of
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.project.contracts import deploy_contracts
from hourglass.project.contract_addresses import contract_address, read_addresses, write_addresses
from hourglass.workflow.identifiers import Address

CHAIN_ID = 17_000
VAULT = Address(b"\x7a" * 20)
WORD = "0x" + "11" * 32
TWO_CHAINS = f"""
contracts:
  Feed: [PriceFeed, $deliveries, $creator, prices, 2, ETH / USD]
destination_contracts:
  Feed: [PriceFeed, $deliveries, $creator, prices, 2, ETH / USD]
  Stream:
    - StreamFeed
    - [$source_chain_id, $state_machine, $creator, {WORD}, 0, {WORD}, [$avs, 1], $verifier, false, 6667, 60]
    - 1
    - 60
    - 2
    - {WORD}
    - ETH / USD
"""


@pytest.mark.processes
async def test_deployed_contracts_are_kept_and_the_rest_are_deployed_once(tmp_path: Path) -> None:
    folder = tmp_path / "my-guard"
    write_fixed_call_monitor_project(folder)
    async with Anvil.start(chain_id=CHAIN_ID) as anvil:
        deployed = await deploy_local(anvil, [], [anvil.accounts[1].address])
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=CHAIN_ID, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            sender = ReportingSender.from_config(chain, deployed.admin, config)
            with pytest.raises(ConfigError, match=r"write its address on chain 17000 into .*addresses"):
                await deploy_contracts(folder, chain, sender, deployed.deliveries)

            write_addresses(folder, CHAIN_ID, {"Vault": VAULT})
            settings, owner = folder / "hourglass.yaml", anvil.accounts[2].address
            settings.write_text(settings.read_text().replace("delay: 2d", "min_stake: 1 wei, delay: 2d"))
            code = folder / "workflow.py"
            code.write_text(code.read_text().replace("operator_set=1,", "operator_set=1, required_stake=1,"))
            with pytest.raises(ConfigError, match="need an owner on this chain"):
                await deploy_contracts(folder, chain, sender, deployed.deliveries)

            creator = str(deployed.admin.address)
            settings.write_text(settings.read_text() + f'owners: {{{CHAIN_ID}: "{creator}"}}\n')
            with pytest.raises(ConfigError, match="names the creator's own key"):
                await deploy_contracts(folder, chain, sender, deployed.deliveries)

            settings.write_text(settings.read_text().replace(creator, str(owner)))
            policy, vault, guard = await deploy_contracts(folder, chain, sender, deployed.deliveries)
            assert (vault.address, vault.gas_used) == (VAULT, 0)
            assert guard.gas_used > 0
            assert await chain.view(load_contract("FixedCall"), guard.address, "target") == (VAULT,)
            addresses = {"Policy": policy.address, "Vault": VAULT, "Guard": guard.address}
            assert read_addresses(folder, CHAIN_ID) == addresses
            state = await TrustPolicy(chain, policy.address).state()
            assert (state.owner, state.proposer) == (owner, deployed.admin.address)
            assert state.rules.delay_s == 2 * 86_400

            again = await deploy_contracts(folder, chain, sender, deployed.deliveries)
            assert [deployed.gas_used for deployed in again] == [0, 0, 0]


@pytest.mark.processes
@pytest.mark.parametrize(("chain_id", "warned"), [(CHAIN_ID, ["Feed", "PriceFeed"]), (31_337, [])])
async def test_an_unguarded_consumer_is_deployed_with_a_warning_on_a_public_chain(
    tmp_path: Path, chain_id: int, warned: list[str]
) -> None:
    (tmp_path / "hourglass.yaml").write_text(TWO_CHAINS)
    async with Anvil.start(chain_id=chain_id) as anvil:
        deployed, notes = await deploy_local(anvil, [], [anvil.accounts[1].address]), list[str]()
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=chain_id, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            network = network_of(chain, deployed.deliveries)
            sender = ReportingSender.for_network(chain, network, deployed.admin, ClientProgress(notes.append))
            (listed,) = await deploy_contracts(tmp_path, chain, sender, deployed.deliveries)
            payer = Payer(network, chain, sender)
            deployer = await ConsumerDeployer.unguarded(
                DeploymentSite(payer, payer), payer.address, "prices", None
            )
            single = (await deployer.deploy_price_feed(2, "", None)).deployed
    assert listed.gas_used
    assert single.gas_used
    assert [note.split()[1] for note in notes if "has no trust policy" in note] == warned


@pytest.mark.parametrize("name", ["PriceFeed", "FixedCall", "StreamFeed"])
def test_only_the_unguarded_variant_of_a_consumer_counts_as_unguarded(name: str) -> None:
    assert is_unguarded_consumer(load_contract(name))
    for other in (f"Guarded{name}", "KeyedFeed", "TrustPolicy"):
        assert not is_unguarded_consumer(load_contract(other))


@pytest.mark.processes
async def test_a_contracts_library_is_deployed_before_it(tmp_path: Path) -> None:
    """As compiled by Foundry: a contract whose code is its library's address, and a library that answers 42."""
    library, place = "600a600c600039600a6000f3602a60005260206000f3", "__$" + "0" * 34 + "$__"
    uses = {"src/Dates.sol": {"Dates": [{"start": 1, "length": 20}]}}
    for name, code, links in (("Dates", library, {}), ("Till", f"73{place}6000526014600cf3", uses)):
        (tmp_path / "out" / f"{name}.sol").mkdir(parents=True)
        compiled = {"abi": [], "bytecode": {"object": f"0x{code}", "linkReferences": links}}
        (tmp_path / "out" / f"{name}.sol" / f"{name}.json").write_text(json.dumps(compiled))
    (tmp_path / "hourglass.yaml").write_text("contracts:\n  First: [Till]\n  Second: [Till]\n")
    async with Anvil.start(chain_id=CHAIN_ID) as anvil:
        deployed = await deploy_local(anvil, [], [anvil.accounts[1].address])
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=CHAIN_ID, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            sender = ReportingSender.from_config(chain, deployed.admin, config)
            first, second = await deploy_contracts(tmp_path, chain, sender, None)
            assert first.address != second.address
            for deployment in (first, second):
                dates = await anvil.rpc.request("eth_getCode", str(deployment.address), "latest")
                answer = await anvil.rpc.request("eth_call", {"to": dates}, "latest")
                assert int(answer, 16) == 42


@pytest.mark.processes
async def test_destination_contracts_refer_to_the_contracts_of_their_own_chain(tmp_path: Path) -> None:
    (tmp_path / "hourglass.yaml").write_text(TWO_CHAINS)
    async with Anvil.start() as anvil:
        operator = OperatorRegistration(anvil.accounts[2].address, SecretKey(7), {1: (100,)})
        deployed = await deploy_local(anvil, [operator], [anvil.accounts[1].address])
        async with start_destination_chain(anvil, deployed, 1, is_ecdsa=False) as second:
            network = cast("Any", SimpleNamespace(anvil=anvil, deployment=deployed, second=second))
            here, there, stream = await deploy_locally(tmp_path, network)
            assert read_addresses(tmp_path, anvil.chain_id) == {"Feed": here.address}
            assert read_addresses(tmp_path, 31_338) == {"Feed": there.address, "Stream": stream.address}

            async def read(contract: Address, view: str) -> Any:
                abi = load_contract("PriceFeed" if view == "deliveries" else "StreamFeed")
                call = {"to": str(contract), "data": f"0x{abi.encode_call(view).hex()}"}
                result = await second.anvil.request("eth_call", call, "latest")
                return abi.decode_result(view, bytes.fromhex(result[2:]))[0]

            assert await read(there.address, "deliveries") == second.deliveries
            views = "homeChain", "stateMachine", "avs", "verifier"
            expected = [anvil.chain_id, deployed.state_machine, deployed.avs, deployed.operator_table]
            assert [await read(stream.address, view) for view in views] == expected

    lookup = {"__file__": str(tmp_path / "workflow.py"), "contract_address": contract_address}
    assert eval("contract_address('Feed', chain_id=31338)", lookup) == there.address
