"""A release that loads a native wheel and its bundled OpenBLAS."""

import os

import numpy as np

from hourglass import Context, Workflow

matrix, crash = Workflow("matrix"), Workflow("crash")


@matrix.immediate(operator_set=1, threshold="100%", timeout="10m")
async def determinant(ctx: Context) -> int:
    """Needs all the stake, so a result shows that every operator ran NumPy and a host process."""
    await ctx.chain.balance(bytes(20))
    return round(float(np.linalg.det(np.diag([2.0, 3.0, 7.0]))))


@crash.immediate(operator_set=1, threshold="100%", timeout="1m")
async def exit_process(ctx: Context) -> int:
    """Ends the worker process, as a broken release might."""
    os._exit(1)
