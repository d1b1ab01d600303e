"""A release that loads a native wheel and its bundled OpenBLAS."""

import numpy as np

from hourglass import Context, Workflow

matrix = Workflow("matrix")


@matrix.immediate(operator_set=1, threshold="100%", timeout="10m")
async def determinant(ctx: Context) -> int:
    """Needs all the stake, so a result shows that every operator ran NumPy."""
    return round(float(np.linalg.det(np.diag([2.0, 3.0, 7.0]))))
