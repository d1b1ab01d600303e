"""A private mempool on virtual time, with the rules of `tests/support/servers/private_mempool.py`."""

from dataclasses import dataclass, field, fields

from life.chain import Endpoint, now
from life.launch import BLOCK_S, MINUTE

from hourglass.errors import RevertedError


@dataclass
class PrivateMempool:
    """No endpoint sees its transactions, and it never mines one that reverts."""

    ledger: object
    blocks: int
    """The number of blocks that a transaction takes, with 1 for the next block."""
    held: dict = field(default_factory=dict)
    """The transaction for each sender and nonce, and the time at which its call was first received."""
    replaced: dict = field(default_factory=dict)
    """For the hash of each replacement, the latest other call that its nonce had."""

    def release_due_transactions(self):
        for (sender, nonce), (transaction, received_at) in sorted(self.held.items()):
            if nonce < (expected := self.ledger.next_nonce(sender)):
                del self.held[sender, nonce]
            elif nonce == expected and now() >= received_at + (self.blocks - 1) * BLOCK_S:
                try:
                    self.ledger.simulate(transaction.call, sender, self.ledger.latest_block, True)
                except RevertedError:
                    continue
                if transaction.plan.max_fee_per_gas_wei >= self.ledger.base_fee_wei:
                    self.ledger._pool.append(transaction)


@dataclass(slots=True)
class PrivateEndpoint(Endpoint):
    mempool: PrivateMempool = None

    async def send(self, call, plan, account):
        tx_hash = await Endpoint.send(self, call, plan, account)
        key, sent = (account.address, plan.nonce), self.ledger._pool.pop()
        earlier, received_at = self.mempool.held.get(key, (None, now()))
        if earlier is not None and (earlier.call, earlier.plan) == (call, plan):
            return earlier.tx_hash
        if earlier is not None:
            replaced = self.mempool.replaced
            replaced[tx_hash] = replaced.get(earlier.tx_hash) if earlier.call == call else earlier.call
        # A higher fee does not make a call wait again.
        self.mempool.held[key] = sent, received_at if earlier is None or earlier.call == call else now()
        return tx_hash


async def send_privately(world, blocks):
    """Restart all aggregators with `send_rpc_url`."""
    mempool, mine = PrivateMempool(world.chain.ledger, blocks), world.chain.mine

    def mine_with_private_transactions(slot):
        mempool.release_due_transactions()
        mine(slot)

    world.chain.mine = mine_with_private_transactions
    for machine in world.aggregators:
        await machine.stop()
        values = {each.name: getattr(machine.endpoint, each.name) for each in fields(machine.endpoint)}
        machine.endpoint = PrivateEndpoint(**values, mempool=mempool)
        machine.settings = machine.settings | {"send_rpc_url": "https://private.invalid"}
        machine.start()
    await world.stay_awake(MINUTE)
