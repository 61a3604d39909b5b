"""Uses redis-py, Celery and RQ through a link until SIGTERM. Any exception or reconnect is fatal. See mod.rs."""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import celery
import redis
import rq

URL = os.environ.setdefault("LINK_URL", f"redis://{sys.argv[-1]}")
app = celery.Celery("jobs", broker=f"{URL}/1")


def note(queue, number):
    with open(queue, "a") as done:
        print(number, file=done)
    if number == 0:
        redis.Redis.from_url(URL).set(f"{queue}:works", 1)


task = app.task(name="note")(note)


def done(queue):
    return sorted(map(int, Path(queue).read_text().split())) if Path(queue).exists() else []


def finished():
    return min(len(done("celery")), len(done("rq")))


def main():
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    commands = {"celery": ["celery", "-A", "jobs", "worker", "-c", "1"], "rq": ["rq.cli", "worker", "--url", f"{URL}/2"]}
    workers = []
    for name, words in commands.items():
        with open(f"{name}.log", "w") as log:
            workers.append(subprocess.Popen([sys.executable, "-m", *words], stdout=log, stderr=subprocess.STDOUT))
    try:
        run(stopped, workers)
    finally:
        for worker in workers:
            worker.terminate()


def run(stopped, workers):
    client, queue = redis.Redis.from_url(URL), rq.Queue(connection=redis.Redis.from_url(f"{URL}/2"))
    sha, subscriber = client.script_load("return redis.call('incr', KEYS[1])"), client.pubsub()
    subscriber.subscribe("python")
    subscriber.get_message(timeout=10)
    socket, written, sent, longest = subscriber.connection._sock, 0, 0, 0.0
    while not stopped.wait(0.002):
        began = time.monotonic()
        replies = client.pipeline().incr("python:a").publish("python", written).execute()
        assert replies == [written + 1, 1] and client.evalsha(sha, 1, "python:b") == written + 1, replies
        assert int(subscriber.get_message(timeout=10)["data"]) == written
        longest = max(longest, time.monotonic() - began)
        # The workers must keep up, also on a busy machine.
        if written % 10 == 0 and sent - finished() < 2:
            task.delay("celery", sent)
            queue.enqueue("jobs.note", "rq", sent)
            sent += 1
        written += 1
    until = time.monotonic() + 8
    while finished() < sent and time.monotonic() < until:
        time.sleep(0.05)
    logs = Path("celery.log").read_text() + Path("rq.log").read_text()
    assert all(worker.poll() is None for worker in workers) and "Error" not in logs, logs
    assert subscriber.connection._sock is socket
    assert done("celery") == done("rq") == list(range(sent)), (done("celery"), done("rq"))
    print(json.dumps({"written": written, "missing": sent - finished(), "longest_pause_ms": round(1000 * longest)}))


if __name__ == "__main__":
    main()
