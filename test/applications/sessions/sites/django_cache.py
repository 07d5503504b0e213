"""Django's cache sessions, with django-redis. A login and a logout make the calls that django.contrib.auth makes."""
import os
import time

import redis
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import re_path

import web


def page(request):
    session = request.session
    user, cart = session.get("user"), session.get("cart", 0)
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
pool = {"ssl_ca_certs": os.environ["STORE_CA"], "retry_on_error": [redis.ConnectionError]}
cache = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": os.environ["STORE_URL"], "OPTIONS": {"CONNECTION_POOL_KWARGS": pool}}
settings.configure(SECRET_KEY="apple", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, CACHES={"default": cache},
                   SESSION_ENGINE="django.contrib.sessions.backends.cache", DEBUG_PROPAGATE_EXCEPTIONS=True,
                   MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"])
web.serve(get_wsgi_application())
