"""Where results are stored by hash, a registration takes two calls. If the second fails, it can be made later."""

import pytest
from support.chain.backends import open_memory_chain

from hourglass.chain.contracts.registration import register, sync_hash_only_phases
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FIRST, TWO_PHASES
from hourglass.testing.fakes.chain.chain import MemoryChain

HASHED = TWO_PHASES.with_hash_only_phases(frozenset({FIRST}))


async def test_a_registration_that_breaks_off_says_so_and_is_finished_by_what_is_missing() -> None:
    async with open_memory_chain() as world:
        assert isinstance(world.chain, MemoryChain)
        sent = 0

        async def refuse_the_second(method: str) -> None:
            nonlocal sent
            sent += method == "send"
            if method == "send" and sent == 2:
                raise ChainError(Reason.ENDPOINT_REFUSED, "Not now.")

        world.chain.before = refuse_the_second
        sender = TransactionSender(world.chain, world.admin, timeout_s=10)
        with pytest.raises(
            ChainError, match=r"Not now\. Version 1 is registered, but would store its results in full"
        ):
            await register(sender, HASHED)
        found = await world.chain.latest_workflow(world.admin.address, HASHED.name)
        assert found is not None
        assert await sync_hash_only_phases(sender, found.workflow_id, HASHED)
        assert await world.chain.hash_only_phases(found.workflow_id) == {FIRST}
        assert await sync_hash_only_phases(sender, found.workflow_id, HASHED) == 0

        await world.execute(found.workflow_id)
        assert await sync_hash_only_phases(sender, found.workflow_id, HASHED) == 0
        assert await sync_hash_only_phases(sender, found.workflow_id, TWO_PHASES) is None
