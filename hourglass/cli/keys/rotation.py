"""`hourglass keys change`: rotates an operator's BLS key in an operator set, one step per run."""

from typing import Any

from hourglass.bls.signatures import SecretKey
from hourglass.chain.contracts.operator_keys import (
    open_operator_keys,
)
from hourglass.cli.common.arguments import parse_operator_set
from hourglass.cli.common.confirmation import require_consent
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, show_record
from hourglass.cli.common.sending import create_payer
from hourglass.operations.key_rotation import KeyRotation


async def rotate_key(
    context: Context, new: SecretKey, operator_set: str, operator: str | None, yes: bool, output: Format
) -> None:
    """Show the state of the key rotation, perform the next step, and describe the step that follows."""
    config = context.network
    operator_address = context.operator(operator)
    machine = await context.chain()
    (default_avs,) = await machine.view(machine.machine, machine.state_machine, "avs")
    set_id = parse_operator_set(operator_set, str(default_avs))
    async with open_operator_keys(config.chain, operator_address, set_id) as keys:
        change = KeyRotation(keys, machine, new)
        state = await change.read_state()
        step = state.next_step(change.public_key)
        fields: dict[str, Any] = {
            "operator": str(operator_address),
            "operator set": str(set_id),
            "registered key": "none" if state.key is None else "0x" + state.key.to_bytes().hex(),
            "new key": "0x" + change.public_key.to_bytes().hex(),
            "next": await change.describe_step(step),
        }
        calls = await change.build_step_calls(state, step)
        if calls and operator_address != context.account.address:
            printed_calls = [{"to": str(call.to), "data": "0x" + call.data.hex()} for call in calls]
            fields |= {f"call {number}": call_fields for number, call_fields in enumerate(printed_calls, 1)}
        elif calls:
            if output is Format.table:
                show_record(output, fields)
                fields = {}
            require_consent("Do this now?", yes)
            step = await change.take_step(
                create_payer(context.account, keys.chain, config, context.progress), calls
            )
            fields |= {"done": True, "next": await change.describe_step(step)}
        show_record(output, fields)
