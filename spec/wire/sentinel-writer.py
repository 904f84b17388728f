"""Writes numbered keys through Sentinel, and prints each key once it is acknowledged."""
import sys
import time

import redis
from redis.sentinel import Sentinel

master = Sentinel([("127.0.0.1", int(port)) for port in sys.argv[1:]]).master_for("mymaster")
for number in range(100_000):
    key = f"redis-py:{number}"
    try:
        master.set(key, key)
        print(key, flush=True)
    except redis.RedisError as error:
        print(repr(error), file=sys.stderr, flush=True)
    time.sleep(0.02)
