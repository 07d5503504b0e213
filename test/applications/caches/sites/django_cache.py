"""Django's cache, with django-redis."""
import os

from django.core.cache import cache

import shop

backend = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": os.environ["STORE_URL"], "KEY_PREFIX": "django", "TIMEOUT": 3600}
Item = shop.configure(CACHES={"default": backend}, DJANGO_REDIS_SCAN_ITERSIZE=1000)


def read(number):
    return cache.get_or_set(f"item:{number}:page", lambda: Item.load(number))


def change(way, number, version):
    Item(number, version).save()
    {"delete": lambda: cache.delete(f"item:{number}:page"),
     "overwrite": lambda: cache.set(f"item:{number}:page", Item.load(number)),
     "pattern": lambda: cache.delete_pattern(f"item:{number}:*"),
     "flush": cache.clear}[way]()


def others():
    with cache.lock("lock:brief", timeout=60):
        cache.set_many({"a": 1, "b": 5})
        return cache.incr("a") and cache.touch("a", 60) and "a" in cache and cache.get_many(["a", "b"]) == {"a": 2, "b": 5}


shop.serve(read, change, others, lambda: cache.lock("lock:report", timeout=600).acquire(blocking=False))
