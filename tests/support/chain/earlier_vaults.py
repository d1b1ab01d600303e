"""The creation code and configuration calls of a fee vault that charges streams by time. Does no I/O."""

from dataclasses import dataclass

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.create2 import compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.vault import FeeSchedule
from hourglass.extensions.fees.earlier.meter import StreamRate
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class VaultDeployment:
    """A `StreamMeter` and its `StreamFeeVault`. Deploy both with CREATE2, the meter first."""

    state_machine: Address
    meter_code: bytes
    vault_code: bytes

    @property
    def meter(self) -> Address:
        """The meter's CREATE2 address."""
        return compute_create2_address(self.meter_code)

    @property
    def vault(self) -> Address:
        """The vault's CREATE2 address."""
        return compute_create2_address(self.vault_code)

    def build_set_schedule_call(self, schedule: FeeSchedule) -> CallContract:
        """Build the call that sets the price of phases. Requires the fee manager role."""
        data = load_contract("StreamFeeVault").encode_call("setSchedule", schedule.as_struct())
        return CallContract(self.vault, data)

    def build_set_rate_call(self, token: Address | None, rate: StreamRate) -> CallContract:
        """Build the call that sets the price of streams in the schedule's token. Requires the fee manager role."""
        data = load_contract("StreamMeter").encode_call(*rate.as_call(token))
        return CallContract(self.meter, data)

    def build_set_vault_call(self) -> CallContract:
        """Build the call that makes the state machine use the vault. Send it last, so that nothing starts for free."""
        data = load_contract("WorkflowStateMachine").encode_call("setFeeVault", self.vault)
        return CallContract(self.state_machine, data)


def vault_deployment(state_machine: Address, key_registrar: Address) -> VaultDeployment:
    """Return the fee contracts of a state machine. `key_registrar` maps signing keys to operators."""
    meter_code = load_contract("StreamMeter").encode_creation_code(state_machine, key_registrar)
    meter = compute_create2_address(meter_code)
    vault_code = load_contract("StreamFeeVault").encode_creation_code(state_machine, key_registrar, meter)
    return VaultDeployment(state_machine, meter_code, vault_code)
