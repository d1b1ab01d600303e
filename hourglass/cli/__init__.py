"""The `hourglass` command-line interface. Commands that wait for I/O are coroutines.

`commands.py` imports a command's module only when the command runs. `common/context.py` gives commands access to the
network's settings, chain and account.
"""

import gc

from hourglass.project.name_clashes import explain_name_clashes

# Importing a command allocates up to 100,000 objects and creates no garbage. Raise the threshold, because by default
# the garbage collector runs after every 700 allocations.
gc.set_threshold(200_000)
explain_name_clashes()
