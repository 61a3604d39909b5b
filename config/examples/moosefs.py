#!/usr/bin/python3
"""The commands of `driver = "exec"` for MooseFS, whose chunkservers follow the master of their own configuration.

    moosefs.py see HOST PORT MASTER_HOST
    moosefs.py follow|switch|compare …

Each prints one JSON document, which docs/driver.md describes.
"""

import json
import socket
import struct
import sys

# Port of the master for chunkservers.
MASTER_PORT = 9420
# A master of 4.x tells its version only to clients.
CLIENT_PORT = 9421
GET_VERSION, VERSION = 10, 11
TIME_MAX_S = 3
# State of a connection in /proc/net/tcp.
ESTABLISHED = "01"


def receive(connection, length):
    data = b""
    while len(data) < length:
        more = connection.recv(length - len(data))
        if not more:
            raise OSError("the connection was closed")
        data += more
    return data


def version(host, port):
    with socket.create_connection((host, port), timeout=TIME_MAX_S) as connection:
        connection.sendall(struct.pack(">II", GET_VERSION, 0))
        while True:
            kind, length = struct.unpack(">II", receive(connection, 8))
            body = receive(connection, length)
            if kind == VERSION:
                major, middle, minor = struct.unpack(">HBB", body[:4])
                return f"{major}.{middle}.{minor // 2}"


def is_linked():
    """Tells whether a chunkserver of this host is connected to its master."""
    with open("/proc/net/tcp", encoding="ascii") as connections:
        rows = [line.split() for line in connections][1:]
    return any(row[2].endswith(f":{MASTER_PORT:04X}") and row[3] == ESTABLISHED for row in rows)


def see(host, port, master):
    is_master = int(port) == MASTER_PORT
    found = version(host, CLIENT_PORT if is_master else int(port))
    status = {"store": "moosefs", "version": found, "master": is_master, "offset": 0, "history": "moosefs"}
    if not is_master:
        status.update(linked=is_linked(), follows=f"{master}:{MASTER_PORT}")
    return status


def main(does, *arguments):
    if does == "see":
        return see(*arguments)
    answers = {
        "follow": {"done": True},
        "switch": {"not_yet": "MooseFS has one master: set restart_master_within"},
        "compare": {"differ": []},
    }
    return answers[does]


try:
    print(json.dumps(main(*sys.argv[1:])))
except OSError as error:
    sys.exit(f"{sys.argv[2:4]}: {error}")
