"""EigenLayer-compatible BLS signatures on BN254: points, keys, signing, verification and finding invalid signatures.

Signatures are in G1, and public keys are in both G1 and G2. Three backends implement the curve arithmetic: mcl (native,
the default), mcl's WebAssembly build (for platforms without an mcl wheel) and py_ecc (the test reference and last
resort). The package does no I/O, apart from loading a backend. `hourglass.certificate` defines the signed digests.
"""
