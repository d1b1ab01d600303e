"""The read-only web console, which shows executions and operators and is served alongside the status API.

`routes.py` has the HTTP routes, `access.py` the authentication, and `node_data.py` the console's view of the node. Each
page has a module that computes its content without I/O; markup and styles are in `templates/` and `assets/`. Pages load
nothing from other hosts. The aggregator does not depend on the console, and the console cannot change its state.
"""
