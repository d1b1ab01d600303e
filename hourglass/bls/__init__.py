"""EigenLayer-compatible BLS signatures on BN254: points, keys, signing, verification and finding invalid signatures.

The package does no I/O. Signatures are in G1, and public keys are in both G1 and G2. Two backends implement the curve
arithmetic: mcl (native, the default) and py_ecc (the test reference, and the fallback on platforms without an mcl
wheel). The signed digests are defined in `hourglass.certificate`.
"""
