"""Operator tables rebuilt from EigenLayer's contracts, on a real chain: believed if they hash to the root."""

from collections.abc import AsyncIterator

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.chain.transported_tables import SET, Member, Transported, keys, operator
from support.servers.faulty_endpoint import faulty_endpoint

from hourglass.bls.signatures import default_backend, sign
from hourglass.certificate.certificates import certify
from hourglass.certificate.operator_set_checks import check_operator_sets
from hourglass.certificate.operator_table import OperatorTable
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.eigenlayer import CORE_CONTRACTS, MAINNET, SEPOLIA
from hourglass.chain.tables.operator_sets import operator_set_state, require_valid_tables
from hourglass.chain.tables.roots import root_is_disabled
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.localnet.anvil import Anvil
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import ONE_PHASE
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address, ChainTime, MessageHash, ReferenceTimestamp, WorkflowId

pytestmark = pytest.mark.processes


KEYS = keys(1_024)
MESSAGE = MessageHash(b"\x11" * 32)


@pytest.fixture
async def world() -> AsyncIterator[Transported]:
    async with Anvil.start() as anvil:
        yield await Transported.deploy(anvil)


def member(number: int, *weights: int, with_key: bool = True) -> Member:
    return Member(operator(number), weights or (100 + number,), KEYS[number] if with_key else None)


async def read(world: Transported, timestamp: ReferenceTimestamp | None = None) -> OperatorTable:
    """By a node that has just started, so that nothing is remembered."""
    async with world.chain() as chain:
        table = await chain.operator_table(SET, timestamp or await world.latest_timestamp(chain))
        assert isinstance(table, OperatorTable)
        return table


async def test_members_without_weight_or_key_are_left_out_and_the_others_move_up(world: Transported) -> None:
    await world.set_members(
        [member(0, with_key=False), member(1), member(2, 0), member(3), member(4, with_key=False), member(5)]
    )
    await world.transport()
    table = await read(world)
    assert [operator.address for operator in table.operators] == [operator(number) for number in (1, 3, 5)]
    assert [table.index_of(operator(number)) for number in (0, 1, 2, 3, 5)] == [None, 0, None, 1, 2]


async def test_later_changes_do_not_affect_a_pinned_table(world: Transported) -> None:
    await world.set_members([member(0), member(1), member(2)])
    await world.transport()
    async with world.chain() as chain:
        pinned = await world.latest_timestamp(chain)
        before = await read(world, pinned)
        # A slashing, a departure, a newcomer and a rotated key.
        await world.set_members([member(2, 1), member(0), Member(operator(3), (5,), KEYS[9])])
        assert await read(world, pinned) == before
        await world.transport()
        assert await read(world, pinned) == before
        after = await read(world)
    assert after.reference_timestamp > pinned
    assert [operator.address for operator in after.operators] == [operator(2), operator(0), operator(3)]


async def test_a_certificate_by_a_rebuilt_table_is_taken_and_not_once_its_root_is_disabled(
    world: Transported,
) -> None:
    await world.set_members([member(0), member(1, with_key=False), member(2), member(3)])
    await world.transport()
    table = await read(world)
    digest = table.digest(MESSAGE)
    signatures = {operator(n): sign(KEYS[n], digest, default_backend()) for n in (0, 3)}
    certificate = certify(table, MESSAGE, signatures, default_backend())
    verifier, which = load_contract("TransportedTables"), (str(SET.avs), SET.number)
    async with world.chain() as chain:
        arguments = (which, certificate.as_tuple())
        (signed,) = await chain.view(verifier, world.verifier, "verifyCertificate", *arguments)
        assert tuple(signed) == (100 + 103,)
        await world.disable(table.reference_timestamp)
        with pytest.raises(RevertedError):
            await chain.view(verifier, world.verifier, "verifyCertificate", *arguments)
    with pytest.raises(ChainError) as refused:
        await read(world, table.reference_timestamp)
    assert refused.value.reason is Reason.TABLE_DISABLED


async def test_with_a_disabled_root_nothing_is_started_and_validate_says_why(world: Transported) -> None:
    await world.set_members([member(0), member(1)])
    await world.transport()
    async with world.chain() as chain:
        workflow = RegisteredWorkflow(
            WorkflowId(bytes(32)), operator(0), 1, bytes(32), SET.avs, (), ONE_PHASE
        )
        await require_valid_tables(chain, workflow)
        assert not (await operator_set_state(chain, SET)).is_disabled
        await world.disable(await world.latest_timestamp(chain))
        with pytest.raises(ChainError) as refused:
            await require_valid_tables(chain, workflow)
        assert refused.value.reason is Reason.TABLE_DISABLED
        state = await operator_set_state(chain, SET)
        (found,) = (
            finding
            for finding in check_operator_sets(ONE_PHASE, [state], ChainTime(0))
            if finding.rule == "RootDisabled"
        )
        assert "Wait for the next table" in found.text
        await world.transport()
        await require_valid_tables(chain, workflow)


@pytest.mark.parametrize("is_valid", [True, False])
async def test_the_root_of_an_ecdsa_set_is_asked_about_at_its_own_verifier(is_valid: bool) -> None:
    ecdsa_verifier, updater = operator(1), operator(2)

    class Views:
        async def view(self, _: object, to: Address, function: str, *arguments: object) -> tuple[object, ...]:
            answers = {
                (ecdsa_verifier, "operatorTableUpdater"): (updater,),
                (updater, "isRootValidByTimestamp", 77): (is_valid,),
            }
            return answers[(to, function, *arguments)]

    assert await root_is_disabled(Views(), ecdsa_verifier, ReferenceTimestamp(77)) is not is_valid


async def test_a_table_that_does_not_hash_to_the_verifiers_root_is_believed_by_nobody(
    world: Transported,
) -> None:
    await world.set_members([member(0), member(1)])
    await world.transport()
    other = await Transported.deploy(world.anvil)
    await other.set_members([member(0), member(1, 7)])
    lying = {"key_registrar": str(other.core), "cross_chain_registry": str(other.core)}
    await world.transport()
    async with world.chain(eigenlayer=lying) as chain:
        with pytest.raises(ChainError) as refused:
            await chain.operator_table(SET, await world.latest_timestamp(chain))
    assert refused.value.reason is Reason.TABLE_MISMATCH


async def test_a_time_that_was_never_transported_has_no_table(world: Transported) -> None:
    await world.set_members([member(0)])
    await world.transport()
    for timestamp in (1, 2, 12_345):
        with pytest.raises(ChainError) as refused:
            await read(world, ReferenceTimestamp(timestamp))
        assert refused.value.reason is Reason.TABLE_UNAVAILABLE


async def test_an_endpoint_without_the_state_of_old_blocks_is_named_and_not_the_one_where_phases_run(
    world: Transported,
) -> None:
    await world.set_members([member(0)])
    await world.transport()
    await world.set_members([member(0, 7)])  # An unchanged set would be rebuilt from the latest state.
    contracts = {"key_registrar": str(world.core), "cross_chain_registry": str(world.core)}
    async with (
        faulty_endpoint(world.anvil.rpc_url) as core,
        world.chain(eigenlayer={**contracts, "rpc_url": core.url}) as chain,
    ):
        core.rpc_error = "missing trie node"
        with pytest.raises(ChainError, match="missing trie node") as refused:
            await chain.operator_table(SET, await world.latest_timestamp(chain))
    assert refused.value.reason is Reason.TABLE_UNAVAILABLE
    assert core.url in refused.value.detail
    assert world.anvil.rpc_url not in refused.value.detail


async def test_contracts_of_an_unknown_chain_have_to_be_named(world: Transported) -> None:
    with pytest.raises(ConfigError) as refused:
        async with world.chain(eigenlayer={}):
            pass
    assert refused.value.reason is Reason.INVALID_CONFIG
    assert "key_registrar" in refused.value.detail
    assert str(CORE_CONTRACTS[MAINNET].key_registrar) == "0x54f4bC6bDEbe479173a2bbDc31dD7178408A57A4"
    assert str(CORE_CONTRACTS[SEPOLIA].key_registrar) == "0xA4dB30D08d8bbcA00D40600bee9F029984dB162a"
    assert str(CORE_CONTRACTS[SEPOLIA].cross_chain_registry) == "0x287381B1570d9048c4B4C7EC94d21dDb8Aa1352a"


async def test_a_set_of_200_with_three_columns_is_read_at_once(world: Transported) -> None:
    members = [member(number, 100 + number, number, 7, with_key=bool(number % 5)) for number in range(1, 201)]
    await world.set_members(members)
    await world.transport()
    table = await read(world)
    assert len(table.operators) == 160
    assert len(table.total_weights) == 3


rows = st.lists(st.tuples(st.integers(0, 3), st.integers(0, 3), st.booleans()), min_size=1, max_size=9)


async def test_any_history_of_a_set_is_rebuilt_to_the_root_that_the_chain_computed(
    world: Transported,
) -> None:
    """Whoever joins, leaves, loses weight or has no key: the root, checked on every read, is the contract's own."""
    histories: list[list[Member]] = []

    @settings(max_examples=12, suppress_health_check=list(HealthCheck))
    @given(rows)
    def draw(drawn: list[tuple[int, int, bool]]) -> None:
        histories.append(
            [member(number, first, second, with_key=key) for number, (first, second, key) in enumerate(drawn)]
        )

    draw()
    seen = 0
    for members in histories:
        countable = [member for member in members if any(member.weights) and member.key is not None]
        if not countable:
            continue
        await world.set_members(members)
        await world.transport()
        table = await read(world)
        assert [operator.address for operator in table.operators] == [
            operator.operator for operator in countable
        ]
        assert [operator.weights for operator in table.operators] == [
            operator.weights for operator in countable
        ]
        seen += 1
    assert seen >= 5
