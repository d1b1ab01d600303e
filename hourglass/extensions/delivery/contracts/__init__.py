"""Clients of the contracts `Deliveries`, `Reports`, `RemoteDeliveries` and `StreamFeed`."""
