"""JSON-RPC endpoints: transports, failover and endpoint quorums, and handling of client-specific behavior."""
