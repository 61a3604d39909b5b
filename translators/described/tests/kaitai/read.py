"""Reads messages with the parser that the official compiler has made.

Each line of the input is a message: {"module", "type", "release", "from_dialer", "request", "bytes"}. Each line of the
output has its values, with bytes as hexadecimal digits and values of enums by their names.
"""

import enum
import functools
import importlib
import io
import inspect
import json
import sys

from kaitaistruct import KaitaiStream, KaitaiStruct


def plain(value, hidden=()):
    if type(value).__name__.startswith("VlqBase128"):
        return value.value
    if isinstance(value, bool):
        return int(value)
    if isinstance(value, KaitaiStruct):
        fields = {name: field for name, field in vars(value).items() if not name.startswith("_")}
        return {name: plain(field) for name, field in fields.items() if name not in hidden}
    if isinstance(value, list):
        return [plain(element) for element in value]
    if isinstance(value, enum.Enum):
        return value.name
    if isinstance(value, bytes):
        return value.hex()
    return value


class Root:
    """Stands for the message before a value that follows it without a frame."""

    def __init__(self, parameters):
        vars(self).update(parameters)


@functools.cache
def parser(name):
    module = importlib.import_module(name)
    main = next(
        kind for _, kind in inspect.getmembers(module, inspect.isclass)
        if issubclass(kind, KaitaiStruct) and kind.__module__ == module.__name__
    )
    return main, inspect.signature(main.__init__).parameters


for line in sys.stdin:
    message = json.loads(line)
    main, known = parser(message["module"])
    stream = KaitaiStream(io.BytesIO(bytes.fromhex(message["bytes"])))
    parameters = {name: message[name] for name in ("release", "from_dialer", "request")}
    if message["type"]:
        name = "".join(part.capitalize() for part in message["type"].split("_"))
        parsed = getattr(main, name)(stream, None, Root(parameters))
    else:
        parameters = {name: value for name, value in parameters.items() if name in known}
        parsed = main(**parameters, _io=stream)
    assert stream.is_eof(), f"{message['module']}: bytes are left behind the fields of {message['bytes']}"
    print(json.dumps(plain(parsed, () if message["type"] else parameters), separators=(",", ":")))
