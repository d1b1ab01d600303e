"""Who is let in on a bus follows from the operator sets that the chain has."""

from collections.abc import Awaitable, Callable

import pytest
from support.chain.backends import ChainUnderTest

from hourglass.chain.client import EvmChain
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.bus.members import find_members
from hourglass.cli.bus.saved_options import FIRST_AGGREGATOR, BusOptions
from hourglass.errors import ConfigError
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import FOREIGN_SET_ID, MAIN_SET_ID, NO_SET
from messages.subjects import agent_consumer_name, aggregator_consumer_name, set_token

Connect = Callable[[], Awaitable[EvmChain]]


@pytest.fixture
def connect(world: ChainUnderTest) -> Connect:
    async def chain() -> EvmChain:
        assert isinstance(world.chain, EvmChain)
        return world.chain

    return chain


def wanted(*operator_sets: str) -> BusOptions:
    return BusOptions(operator_sets=operator_sets, stream_admins=(FIRST_AGGREGATOR,))


async def test_operators_come_from_the_latest_tables_and_aggregators_from_the_contract(
    world: ChainUnderTest, connect: Connect
) -> None:
    assert isinstance(world.chain, EvmChain)
    table = (await operator_set_state(world.chain, MAIN_SET_ID)).table
    assert table is not None
    members = {
        member.name: member.access for member in await find_members(wanted(str(MAIN_SET_ID.number)), connect)
    }
    agents = {agent_consumer_name(operator.address) for operator in table.operators}
    aggregators = {aggregator_consumer_name(address) for address in await world.chain.aggregators()}
    assert agents
    assert aggregators
    assert members.keys() == agents | aggregators
    spoken = members[agent_consumer_name(table.operators[0].address)].publishes
    assert spoken
    assert all(subject.split(".")[1] == set_token(MAIN_SET_ID) for subject in spoken)


async def test_an_operator_speaks_in_each_of_its_sets(connect: Connect) -> None:
    members = await find_members(wanted(str(MAIN_SET_ID), str(FOREIGN_SET_ID)), connect)
    sets = {subject.split(".")[1] for member in members for subject in member.access.publishes}
    assert sets == {set_token(MAIN_SET_ID), set_token(FOREIGN_SET_ID)}


async def test_a_set_without_a_table_locks_nobody_out(connect: Connect) -> None:
    with pytest.raises(ConfigError) as caught:
        await find_members(wanted(str(MAIN_SET_ID), str(NO_SET)), connect)
    assert caught.value.reason is Reason.TABLE_UNAVAILABLE


async def test_a_new_bus_accepts_a_set_without_a_table(connect: Connect) -> None:
    members = await find_members(wanted(str(NO_SET)), connect, is_new_bus=True)
    assert {member.name.partition("-")[0] for member in members} == {"aggregator"}
