"""Delivery of certified results to consumer contracts, on the source chain and on destination chains."""
