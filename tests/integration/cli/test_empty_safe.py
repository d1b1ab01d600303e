"""What `release publish` tells an author whose Safe has no ether."""

import re

import pytest
from support.chain.fee_vaults import open_at_cost_vault, open_vault
from support.projects.declared_projects import PROJECT, Author

from hourglass.chain.calls import CallContract
from hourglass.cli.common.network import load_network
from hourglass.cli.common.sending import open_silent_payer
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

pytestmark = pytest.mark.processes


@pytest.mark.parametrize("is_at_cost", [True, False])
async def test_an_empty_safe_is_told_to_get_ether_for_the_deposits(author: Author, is_at_cost: bool) -> None:
    user, safe = author.user, author.user.safe
    async with open_silent_payer(load_network(user.folder / "network.yaml")) as payer:
        chain = payer.chain
        allow = chain.machine.encode_call("authorizeWorkflowCreator", str(safe.address), True)
        await payer.send(CallContract(chain.state_machine, allow))
        if is_at_cost:
            (verifier,) = await chain.view(chain.machine, chain.state_machine, "verifier")
            await open_at_cost_vault(chain, author.account, verifier)
        else:
            await open_vault(chain, author.account)
    await safe.chain.fund(safe.address, 0)
    author.project = {"workflows": PROJECT["workflows"], "funding": {"deposit": "3.5 ether"}}

    with pytest.raises(ConfigError) as raised:
        await user.propose(*author.write())
    assert raised.value.reason is Reason.INSUFFICIENT_FUNDS
    assert f"{safe.address} has 0 ETH" in str(raised.value)
    # Splitting the deposit among an earlier vault's accounts rounds each part down.
    assert re.search(r"deposits .* 3\.(5|49{15,}\d*) ETH", str(raised.value))
    assert "run this command again" in raised.value.advice
    assert not list(user.folder.rglob("safe-*"))
