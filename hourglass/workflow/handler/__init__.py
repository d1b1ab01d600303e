"""A handler's context, chain reader and HTTP client."""
