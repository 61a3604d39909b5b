"""Writes with redis-py until SIGTERM, then reads everything back. See mod.rs for arguments and output."""

import json
import signal
import sys
import time

from redis import RedisError
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException
from redis.sentinel import Sentinel

ANSWER_S_MAX = 1.0

way, group, *addresses = sys.argv[1:]
addresses = [(host, int(port)) for host, port in (address.rsplit(":", 1) for address in addresses)]
stopped = False


def stop(*_):
    global stopped
    stopped = True


def connect():
    if way == "cluster":
        nodes = [ClusterNode(host, port) for host, port in addresses]
        return RedisCluster(startup_nodes=nodes, socket_timeout=ANSWER_S_MAX)
    return Sentinel(addresses, socket_timeout=ANSWER_S_MAX).master_for(group, socket_timeout=ANSWER_S_MAX)


signal.signal(signal.SIGTERM, stop)
client, written, longest, last = connect(), 0, 0.0, time.monotonic()
while not stopped:
    try:
        client.set(f"redis-py:{written}", written)
    except RedisClusterException:
        # It is no RedisError. Once a node of a cluster is down, 4.3 can't ask the others for the slots ("cannot pickle
        # '_thread.lock' object"), and a new client can.
        time.sleep(0.01)
        try:
            client = connect()
        except (RedisClusterException, RedisError, OSError):
            pass
        continue
    except (RedisError, OSError):
        time.sleep(0.01)
        continue
    written += 1
    now = time.monotonic()
    longest, last = max(longest, now - last), now
    time.sleep(0.02)
longest = max(longest, time.monotonic() - last)
missing = sum(client.get(f"redis-py:{number}") != str(number).encode() for number in range(written))
print(json.dumps({"written": written, "missing": missing, "longest_pause_ms": round(1000 * longest)}))
