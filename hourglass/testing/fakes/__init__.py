"""In-memory fakes of the chain, the bus and the journal."""
