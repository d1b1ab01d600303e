"""A DevKit project begins with accounts that everybody has the keys of: they stay on development chains."""

import json

import pytest
from support.chain.shared_chain import SharedChain
from support.projects.devkit_project import KEYS, TEMPLATE, context
from support.servers.faulty_endpoint import faulty_endpoint

from hourglass.avs.direct.anvil_accounts import reject_anvil_accounts
from hourglass.cli.devkit.context import load_settings_by_name, read_context
from hourglass.cli.devkit.deployment import deploy_l2
from hourglass.errors import ConfigError

OWN_KEY = "0x" + "5a" * 32


async def test_nothing_is_deployed_with_anvils_accounts_where_money_has_worth(
    monkeypatch: pytest.MonkeyPatch, shared_chain: SharedChain
) -> None:
    monkeypatch.chdir(TEMPLATE)
    async with shared_chain.as_deployed() as (anvil, _), faulty_endpoint(anvil.rpc_url) as endpoint:
        endpoint.replacements = {'"anvil/': '"Geth/'}
        made = context(endpoint.url, deployer_private_key=OWN_KEY, app_private_key=KEYS[2])
        asked = read_context(json.dumps({"context": made}))
        with pytest.raises(ConfigError) as refused:
            await deploy_l2(asked, load_settings_by_name(asked.name))
        assert "app_private_key (0x3C44" in refused.value.detail
        assert "aggregator.operators[0] (0x14dC" in refused.value.detail
        assert "deployer_private_key" not in refused.value.detail
        assert not endpoint.request_counts["eth_sendRawTransaction"]


async def test_on_a_development_chain_they_are_what_one_has(shared_chain: SharedChain) -> None:
    async with shared_chain.as_deployed() as (anvil, _):
        await reject_anvil_accounts(anvil.rpc, {"deployer_private_key": anvil.accounts[0].address})
