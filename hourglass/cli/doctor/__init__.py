"""`hourglass doctor`: read-only diagnostics that check whether a node can run.

`checks.py` lists all checks. To add a check, write a function in the module for its subject and add a row to that list.
`resources.py` opens the keys and connections in the node's settings. `results.py` defines the check statuses and
grades.
"""
