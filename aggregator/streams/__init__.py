"""The certified values of running streams, and the tables that verify them."""
