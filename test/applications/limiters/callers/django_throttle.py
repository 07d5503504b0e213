"""The throttle of Django REST framework, in a cache of django-redis."""
import os
import sys
from types import SimpleNamespace

from django.conf import settings

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": "redis://127.0.0.1:" + os.environ["PORT"]}})
from rest_framework.throttling import UserRateThrottle  # noqa: E402 (it reads the settings)

for key, limit, seconds in map(str.split, sys.stdin):
    throttle = UserRateThrottle()
    throttle.rate, throttle.num_requests, throttle.duration = "custom", int(limit), int(seconds)  # a rate's text allows only four windows
    request = SimpleNamespace(user=SimpleNamespace(is_authenticated=True, pk=key))
    print("yes" if throttle.allow_request(request, None) else "no", flush=True)
