"""The operations of a network's admins, guardians and timelocks."""
