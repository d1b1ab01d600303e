"""Remote BLS signing through Cerberus, EigenLayer's gRPC key server."""
