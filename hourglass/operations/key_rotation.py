"""Rotates an operator's BLS key in an operator set, one step per run."""

from collections.abc import Sequence
from dataclasses import dataclass

from hourglass.bls.curve import G1Point
from hourglass.bls.signatures import LocalBlsSigner, SecretKey, default_backend
from hourglass.certificate.key_registration import bn254_registration
from hourglass.chain.block_time import measure_block_time_s
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.operator_keys import KeyChangeStep, OperatorKeys, OperatorKeyState
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import unusable_key_error

DAY_S = 86_400


@dataclass(frozen=True, slots=True)
class KeyRotation:
    """The rotation of an operator's BLS key in one operator set."""

    keys: OperatorKeys
    machine: EvmChain
    new: SecretKey
    """The new BLS secret key."""

    @property
    def public_key(self) -> G1Point:
        """The new public key."""
        return self.new.public_key(default_backend()).g1

    async def read_state(self) -> OperatorKeyState:
        """Return the operator's registration. Raises ConfigError if EigenLayer would not accept the new key."""
        state = await self.keys.read()
        if state.key != self.public_key and await self.keys.was_registered(self.public_key):
            raise unusable_key_error(
                "The new key was registered before, and EigenLayer does not accept a key twice: generate another "
                "key."
            )
        return state

    async def take_step(self, payer: Payer, calls: Sequence[CallContract]) -> KeyChangeStep:
        """Send the calls of `build_step_calls` as the operator, and return the step that follows. Raises ChainError."""
        for number, call in enumerate(calls, 1):
            await payer.send(call, f"Sending transaction {number} of {len(calls)}")
        return (await self.keys.read()).next_step(self.public_key)

    async def build_step_calls(self, state: OperatorKeyState, step: KeyChangeStep) -> Sequence[CallContract]:
        """Return the contract calls that perform this step. Empty if the step needs no transaction."""
        if step is KeyChangeStep.LEAVE:
            return [self.keys.build_deregister_call()]
        if step is not KeyChangeStep.EXCHANGE:
            return []
        keys = self.keys
        signer = LocalBlsSigner(self.new, default_backend())
        registration_args = keys.registrar, keys.chain.chain_id, keys.operator, keys.operator_set
        return await keys.build_key_rotation_calls(
            state, bn254_registration(*registration_args, signer), self.public_key
        )

    async def describe_step(self, step: KeyChangeStep) -> str:
        """Describe a rotation step for the user, including which key the node should use."""
        head = await self.keys.chain.head()
        block_s = await measure_block_time_s(self.keys.chain, head)
        match step:
            case KeyChangeStep.LEAVE:
                days = await self.keys.deallocation_delay_blocks() * block_s / DAY_S
                return (
                    f"Leave the operator set. For {days:.1f} days after that the operator can still be slashed, and "
                    "EigenLayer accepts no new key. Keep the node running with the old key: phases that have "
                    "already started, which last a week at most, still use it, and so does the handover of the next "
                    "operator table to a destination chain."
                )
            case KeyChangeStep.WAIT:
                last = await self.keys.last_slashable_block(head)
                estimated_time = format_timestamp(int(head.timestamp + (last - head.number) * block_s))
                return (
                    f"Wait until block {last + 1}, about {estimated_time}, and run the command again. Keep the node "
                    "running with the old key."
                )
            case KeyChangeStep.EXCHANGE:
                return "Register the new key in place of the old one, and join the operator set again."
            case KeyChangeStep.JOINED:
                outlook = "The next operator table will contain the new key."
                try:
                    if await self._is_key_in_operator_table():
                        return "Nothing: the latest operator table contains the new key."
                except ChainError as error:
                    outlook = f"Whether the latest operator table contains the new key is unknown. {error}"
                return (
                    "Give the node the new key now, as `bls_key` in agent.yaml or signer.yaml, and restart it with "
                    f"its existing journal. {outlook}"
                )

    async def _is_key_in_operator_table(self) -> bool:
        table = (await operator_set_state(self.machine, self.keys.operator_set)).table
        rows = () if table is None else table.operators
        return any(getattr(row, "pubkey_g1", None) == self.public_key for row in rows)
