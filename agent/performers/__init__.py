"""Performers run the AVS's code in a separate process, which holds no keys and can crash or hang without harming the
agent.

`port` defines the interface. `python` runs Python workflows in a child process, whose entry point is `python_worker`.
`grpc` is the client for a gRPC performer, `grpc_statuses` maps its status codes to reasons, and `reducing` provides its
reducers. `restarts` supervises a performer that the agent launched as a `command` or a `container`. `opening` opens the
configured performers and routes between them. `grpc_server` does the reverse of `grpc`: it serves Python handlers as a
gRPC performer.
"""
