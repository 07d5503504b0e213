"""Django's cache sessions, with django-redis. A login and a logout make the calls that django.contrib.auth makes."""
import os
import time

import redis
from django.conf import settings
from django.core.cache import caches
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import re_path

import web

pool = {"ssl_ca_certs": os.environ["STORE_CA"], "retry_on_error": [redis.ConnectionError]}
cache = {"BACKEND": "__main__.WatchedCache", "LOCATION": os.environ["STORE_URL"], "OPTIONS": {"CONNECTION_POOL_KWARGS": pool}}
settings.configure(SECRET_KEY="apple", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, CACHES={"default": cache},
                   SESSION_ENGINE="django.contrib.sessions.backends.cache", DEBUG_PROPAGATE_EXCEPTIONS=True,
                   MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"])
from django_redis.cache import RedisCache  # noqa: E402 (it reads the settings)


class WatchedCache(RedisCache):
    """Django takes a failed read for a missing session, and the judge must tell them apart. Each request has its own instance."""
    failure = None

    def get(self, *args, **more):
        try:
            return super().get(*args, **more)
        except redis.RedisError as e:
            self.failure = e
            raise


def page(request):
    session = request.session
    user, cart = session.get("user"), session.get("cart", 0)
    if caches["default"].failure:
        raise caches["default"].failure
    if request.path == "/cart":
        time.sleep(int(request.GET["ms"]) / 1000)
        session["cart"] = cart + 1
    elif request.path == "/login" or request.path == "/rotate" and user:
        session.cycle_key()
        session["user"] = request.GET.get("user", user)
    elif request.path == "/logout" and user:
        session.flush()
    return HttpResponse(f"{user or 'guest'} {cart}")


urlpatterns = [re_path("", page)]
web.serve(get_wsgi_application())
