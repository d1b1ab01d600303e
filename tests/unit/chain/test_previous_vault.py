"""A vault finds its predecessors among the state machine's numbered vaults, and reads each of them once."""

from typing import Any
from unittest.mock import AsyncMock

from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.fees.numbered_vaults import VAULTS_SLOT
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import Address

FIRST, SECOND, THIRD = (Address(bytes([number]) * 20) for number in (1, 2, 3))


def chain_with(vaults: list[Address]) -> Any:
    """Return a chain whose state machine has these vaults, and those that are appended later."""

    def word_at(_machine: Address, slot: int, _block: object) -> bytes:
        for number, vault in enumerate(vaults, start=1):
            if slot == int.from_bytes(keccak(number.to_bytes(32) + VAULTS_SLOT.to_bytes(32))):
                return vault.rjust(32, b"\0")
        return bytes(32)

    return AsyncMock(word_at=AsyncMock(side_effect=word_at))


async def test_a_repeated_lookup_reads_one_slot() -> None:
    chain = chain_with([FIRST, SECOND, THIRD])
    vault = AtCostVault(chain, THIRD)
    assert await vault.find_previous_address() == SECOND
    chain.word_at.reset_mock()
    assert await vault.find_previous_address() == SECOND
    assert chain.word_at.await_count == 1


async def test_a_vault_that_is_installed_again_gets_its_new_predecessor() -> None:
    vaults = [FIRST]
    vault = AtCostVault(chain_with(vaults), FIRST)
    assert await vault.find_previous_address() is None
    vaults += [SECOND, FIRST]
    assert await vault.find_previous_address() == SECOND
    vaults.append(FIRST)
    assert await vault.find_previous_address() == FIRST


async def test_only_the_lookup_of_a_payers_choices_skips_a_vault_of_an_earlier_kind() -> None:
    chain = chain_with([FIRST, SECOND, THIRD])
    chain.view_or_none.side_effect = lambda _contract, address, _view: None if address == SECOND else 3
    vault = AtCostVault(chain, THIRD)
    assert await vault.find_previous_address() == SECOND
    assert await vault.find_replaced() == [AtCostVault(chain, FIRST)]


async def test_a_vault_that_was_replaced_twice_is_listed_once_in_its_latest_place() -> None:
    chain = chain_with([FIRST, THIRD, SECOND, FIRST, THIRD])
    assert [vault.address for vault in await AtCostVault(chain, THIRD).find_replaced()] == [FIRST, SECOND]
