"""The limits of a bundle. They are part of the format, so every agent accepts the same bundles."""

MIB = 1024 * 1024

MAX_BUNDLE_BYTES = 8 * MIB
"""The maximum size of a bundle's archive. The archive is uncompressed, so this also limits the size of the unpacked
files.
"""
MAX_FILES = 1_000
MAX_PATH_LENGTH = 150
MAX_NAME_LENGTH = 100
"""The maximum length of one file or folder name. The name must fit in the name field of a tar header."""
MAX_PATH_DEPTH = 10
MAX_MANIFEST_BYTES = 1 * MIB
MAX_WORKFLOWS = 32
MAX_HOSTS = 256
MAX_SECRETS = 64
MAX_CHAINS = 32
MAX_DEPENDENCIES = 200
MAX_HASHES = 1_000
"""The maximum number of hashes per dependency. A lock file has one hash for each published file of a package version,
across all platforms.
"""
MAX_MARKER_LENGTH = 500
