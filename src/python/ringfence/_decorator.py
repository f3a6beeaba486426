"""The part of a lock's decorator that threads and asyncio share."""

import inspect
from collections.abc import Callable
from inspect import Parameter
from typing import Any, Generic, TypeVar

from ._base import BaseClaims, listed
from ._engine import logger

Claims = TypeVar("Claims", bound=BaseClaims)


class LockPerCall(Generic[Claims]):
    """Makes the lock for each call of a decorated function."""

    def __init__(self, lock: Claims, function: Callable[..., object], is_async: bool) -> None:
        _check(function, is_async)
        self._lock = lock
        given = {key: lock._arguments.get(key) for key in ["name", "names", "shared"]}
        self._namers = {key: _adapted(one, function) for key, one in given.items() if callable(one)}
        for name, _ in lock._wanted():
            if isinstance(name, str) and any(f"{{{one}}}" in name for one in _parameters(function)):
                logger().warning("%r is one lock for all calls; pass a function as the name", name)

    def __call__(self, /, *arguments: object, **keywords: object) -> Claims:
        names = {key: listed(namer(*arguments, **keywords)) for key, namer in self._namers.items()}
        return self._lock._fresh(names)


def _check(function: object, is_async: bool) -> None:
    """Refuses a function whose body would run after its lock was released."""
    if not callable(function):
        raise TypeError(f"a lock decorates a function, not {type(function).__name__}")
    # `contextmanager` hides a generator inside a plain function.
    bodies = [function, type(function).__call__, inspect.unwrap(function)]
    if any(inspect.isgeneratorfunction(one) or inspect.isasyncgenfunction(one) for one in bodies):
        raise TypeError("a generator runs after its call has returned; use `with` inside it")
    if any(map(inspect.iscoroutinefunction, bodies[:2])) != is_async:
        client = "ringfence.Client" if is_async else "ringfence.aio.Client"
        raise TypeError(f"this function needs a lock of {client}")


def _parameters(function: Callable[..., object]) -> dict[str, Parameter]:
    try:
        return dict(inspect.signature(function).parameters)
    except (ValueError, NameError):
        return {}  # Some built-in functions have no signature.


def _adapted(namer: Callable[..., Any], function: Callable[..., object]) -> Callable[..., object]:
    """Gives a name's function the parameters that it asks for, however the caller passed them."""
    wanted, offered = _parameters(namer), _parameters(function)
    kinds = {one.kind for one in wanted.values()}
    is_positional = kinds & {Parameter.POSITIONAL_ONLY, Parameter.VAR_POSITIONAL}
    if is_positional or not (inspect.isfunction(namer) and offered):
        return namer
    signature, takes_all = inspect.signature(function), Parameter.VAR_KEYWORD in kinds
    named = {key for key, one in wanted.items() if one.kind != one.VAR_KEYWORD}
    required = {key for key in named if wanted[key].default is Parameter.empty}

    def name(*arguments: object, **keywords: object) -> object:
        call = signature.bind(*arguments, **keywords)
        known = offered.keys() | keywords.keys()
        if required - known or (named and named.isdisjoint(known)):
            if takes_all:
                return namer(*arguments, **keywords)
            return namer(*call.args, **call.kwargs)
        call.apply_defaults()
        values = call.arguments | keywords
        return namer(**{key: one for key, one in values.items() if takes_all or key in named})

    return name
