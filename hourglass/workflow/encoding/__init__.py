"""Solidity's ABI for authors: signatures, contract objects, and the codecs between Python values and bytes."""
