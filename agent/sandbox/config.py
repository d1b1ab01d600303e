"""Settings of the sandbox."""

from pydantic import Field

from hourglass.settings.types import FilePath, StrictModel


class SandboxLimits(StrictModel):
    """The resources that all of one author's handler processes share. Confined code cannot write to any disk."""

    memory_mib: int = Field(default=1_024, ge=128, le=2**20)
    """Memory limit in MiB. It applies to each process's address space, and also to the total resident memory of all
    processes.
    """
    cpu: float = Field(default=1.0, ge=0.05, le=1_024)
    """Average number of CPU cores. Processes that use more are paused until the average is met."""
    threads: int = Field(default=128, ge=16, le=4_096)
    """Maximum number of threads. Above it, the process with the most threads is killed."""
    chain_reads_per_second: float = Field(default=100.0, gt=0, allow_inf_nan=False)
    """Maximum average number of chain reads per second. A burst may be five times this number. Further reads wait.

    For a release's creator, every RPC request counts, including requests made to evaluate trigger conditions.
    """


class SandboxConfig(StrictModel):
    """The sandbox for the local files in `workflows`. Releases are always confined."""

    readable: tuple[FilePath, ...] = ()
    """Files and folders that handlers may read and import from, in addition to their workflow file's folder."""
    hidden: tuple[FilePath, ...] = ()
    """Files in the readable folders that handlers may not read."""
    limits: SandboxLimits = SandboxLimits()
    """The limits for each folder of workflow files."""
