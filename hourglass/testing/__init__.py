"""Test kit that runs a complete network, either as local processes or inside a single process.

The kit serves AVS developers' tests, `hourglass dev` and this project's own tests. Production code never imports the
kit. The in-memory fakes of the bus and the chain are in `hourglass.testing.fakes`.
"""

from hourglass.project.name_clashes import explain_name_clashes

explain_name_clashes()
