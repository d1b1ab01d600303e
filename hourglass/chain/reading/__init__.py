"""The RPC requests that read blocks, events and contract state."""
