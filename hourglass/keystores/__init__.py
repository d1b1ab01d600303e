"""Encodes and decodes the keystore formats used by Hourglass and EigenLayer operators."""
