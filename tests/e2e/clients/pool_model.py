"""A module with state, for process_pools.py."""

import dataclasses
import functools
import random
import threading
import types
import uuid


@dataclasses.dataclass
class Options:
    depth: int = 1


class Config:
    size = 1

    def __init__(self):
        self.lock, self.level = threading.Lock(), 1


settings = types.SimpleNamespace(rate=1)
config = Config()
DEFAULTS = options = Options()
table = []
generator = random.Random()
MISSING = object()


@functools.lru_cache
def load():
    return uuid.uuid4()


def predict(_):
    return load()


def draw():
    return generator.random()


def describe(marker=MISSING, bound=settings):
    return settings.rate, bound.rate, Config.size, config.level, options, DEFAULTS, len(table), marker is MISSING
