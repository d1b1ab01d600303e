"""The checks of `hourglass doctor`.

`checks.py` lists them. To add a check, write a function in the module for its subject and add a row to that list.
`resources.py` opens the keys and connections in the node's settings.
"""
