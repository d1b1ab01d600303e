"""Lets serializers take our subclass of a built-in type for that type itself, which earlier releases gave."""

BUILTIN_TYPES = (bytes, int, str, tuple)


class PassesAsBuiltin(type):
    """A metaclass whose classes equal their built-in base, and have its hash.

    Libraries such as PyYAML look `type(value)` up in a dict, and reject or tag any class that they do not find.
    """

    def __eq__(cls, other: object) -> bool:
        return other is cls or other is _builtin_base(cls)

    def __hash__(cls) -> int:
        return hash(_builtin_base(cls))


def _builtin_base(cls: type) -> type:
    return next(base for base in BUILTIN_TYPES if issubclass(cls, base))
