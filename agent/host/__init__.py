"""Keeps an author's network traffic out of the agent's process, which holds the keys.

Each creator has one host process, and all local workflows share another. A host performs `ctx.http` requests, RPC
requests, and downloads from mirrors and the package index. It runs none of the author's code. The agent uses `Host` in
`client.py`, `process.py` starts and supervises the process, and `service.py` runs inside it.
"""
