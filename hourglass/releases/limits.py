"""The limits of a bundle. They are part of the format, so every agent accepts the same bundles."""

MIB = 1024 * 1024

MAX_BUNDLE_BYTES = 8 * MIB
"""The size of the whole archive. It is uncompressed, so this also bounds the unpacked content."""
MAX_FILES = 1_000
MAX_PATH_LENGTH = 150
MAX_NAME_LENGTH = 100
"""The length of one path component, which has to fit the name field of a ustar header."""
MAX_PATH_DEPTH = 10
MAX_MANIFEST_BYTES = 1 * MIB
MAX_WORKFLOWS = 32
MAX_HOSTS = 256
MAX_SECRETS = 64
MAX_DEPENDENCIES = 200
MAX_HASHES = 1_000
"""Hashes per dependency. Lock files list one for every file of a version, on all platforms."""
MAX_MARKER_LENGTH = 500
