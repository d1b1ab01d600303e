"""The deployment record, which pins the addresses that `hourglass avs apply` has deployed or adopted.

A CREATE2 address depends on the bytecode and the constructor arguments. Without the record, a new release or an edited
AVS file would lead to a second deployment.
"""

from pathlib import Path
from typing import Literal

from pydantic import Field

from hourglass.avs.config import Contracts
from hourglass.avs.values import AddressList, NonZeroAddress
from hourglass.settings.types import StrictModel


class ChainRecord(StrictModel):
    """The recorded state of one chain."""

    contracts: Contracts = Contracts()
    vault_modules: dict[str, NonZeroAddress] | None = None
    """The modules of an at-cost vault by role, for reviewers. The vault's own code pins them."""
    owners: AddressList = ()
    """The timelock's proposers at the last `apply`. A timelock cannot list them."""
    first_block: int | None = Field(default=None, ge=0)
    """A block before the first `apply`. Searches for events start here, unless the contract or the AVS is older."""


class Record(StrictModel):
    """The contents of `avs.lock`."""

    format: Literal[1] = 1
    avs: NonZeroAddress | None = None
    chains: dict[int, ChainRecord] = Field(default={})

    def of_chain(self, chain_id: int) -> ChainRecord:
        """Return a chain's entry, which is empty if the chain is not recorded."""
        return self.chains.get(chain_id, ChainRecord())


def record_path(avs_file: Path) -> Path:
    """Return the path of the record that belongs to an AVS file."""
    return avs_file.with_suffix(".lock")
