"""An `AtCostVault` with the default prices on a test's anvil, whose admin is the author."""

from dataclasses import dataclass

from support.chain.backends import ChainUnderTest
from support.chain.shared_chain import evm

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.fees.at_cost import AtCostVault
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.localnet.deployment import LOCAL_FEES
from hourglass.workflow.identifiers import Address

ETHER, GWEI = 10**18, 10**9


@dataclass(frozen=True, slots=True)
class AtCost:
    world: ChainUnderTest
    vault: AtCostVault

    @classmethod
    async def install(cls, world: ChainUnderTest, release: str | None = None) -> AtCost:
        chain, sender = evm(world), TransactionSender(world.chain, world.admin)

        async def deploy(name: str, *arguments: Address) -> Address:
            code = Build(name, release).contract.encode_creation_code(chain.state_machine, *arguments)
            await deploy_if_missing(chain, sender, code)
            return compute_create2_address(code)

        (verifier,) = await chain.view(chain.machine, chain.state_machine, "verifier")
        modules = (
            await deploy("VaultStarts"),
            await deploy("VaultRecounts"),
            await deploy("VaultPayouts", verifier),
        )
        vault = await AtCostVault.at(chain, await deploy("AtCostVault", *modules))
        await world.send(vault.build_set_terms_call(LOCAL_FEES.terms(world.admin.address)))
        fees = cls(world, vault)
        await fees.make_current()
        return fees

    async def make_current(self) -> None:
        chain = self.vault.chain
        await self.world.send(
            CallContract(chain.state_machine, chain.machine.encode_call("setFeeVault", self.vault.address))
        )

    async def fund(self, deposit_wei: int, budget_wei: int = ETHER) -> None:
        await self.world.send(self.vault.build_set_budget_call(budget_wei, deposit_wei))

    async def withdraw(self) -> None:
        await self.world.send(self.vault.build_withdraw_call(None, None))

    async def sponsor(self, *spenders: Address) -> None:
        await self.world.send(self.vault.build_sponsor_call(spenders))

    async def set_base_fee(self, wei: int) -> None:
        """Mine a block with this base fee. It falls by an eighth with each further block."""
        await evm(self.world).rpc.request("anvil_setNextBlockBaseFeePerGas", hex(wei))
        await self.world.mine()
