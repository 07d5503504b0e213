"""Django: two web servers, one beside node 1 and one beside node 2. Sessions are in database 0, the cache is in database 2."""
import http.cookiejar
import os
import sys
import urllib.parse
import urllib.request
from wsgiref.simple_server import WSGIRequestHandler, make_server

import django
from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

from story import clients, start, tell, until


def configure(port):
    def database(number):
        return {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://127.0.0.1:{port}/{number}", "KEY_PREFIX": "django"}

    settings.configure(SECRET_KEY="apple", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, CACHES={"default": database(2), "sessions": database(0)},
                       SESSION_ENGINE="django.contrib.sessions.backends.cache", SESSION_CACHE_ALIAS="sessions",
                       MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"])
    django.setup()


def login(request, name):
    request.session["user"] = name
    return HttpResponse("welcome")


def logout(request):
    request.session.flush()
    return HttpResponse("bye")


def visit(_):
    cache.add("visits", 0)
    return HttpResponse(cache.incr("visits"))


def home(request):
    return HttpResponse(f"{request.session.get('user', 'stranger')}, {cache.get('visits', 0)} visits")


def clear(_):
    cache.clear()
    return HttpResponse("cleared")


urlpatterns = [path("login/<name>", login), path("logout", logout), path("", home), path("visit", visit), path("clear", clear)]


class Quiet(WSGIRequestHandler):
    def log_message(self, *_):
        pass


def serve(port, file):
    """Writes the port of the web server into the file."""
    configure(port)
    server = make_server("127.0.0.1", 0, get_wsgi_application(), handler_class=Quiet)
    with open(file + ".new", "w") as f:
        f.write(str(server.server_port))
    os.rename(file + ".new", file)
    server.serve_forever()


def read(file):
    with open(file) as f:
        return f.read()


def story(first, second, _):
    for node in clients([first, second]):  # Django deletes a cookie whose session it does not find
        node.config_set("ask-peers", "django:1:django.contrib.sessions 2000")
    for port, name in (first, "a"), (second, "b"):
        start(sys.executable, __file__, "serve", str(port), name)
    a, b = [f"http://127.0.0.1:{until(lambda: os.path.exists(name) and read(name))}/" for name in "ab"]
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())

    def get(url):
        return browser.open(url, timeout=20).read().decode()

    get(a + "visit")
    get(b + "visit")
    until(lambda: get(a) == get(b) == "stranger, 2 visits")
    get(a + "login/ann")
    until(lambda: get(b) == "ann, 2 visits")
    get(b + "clear")
    assert get(b) == "ann, 0 visits"
    until(lambda: get(a) == "ann, 0 visits")
    get(b + "logout")
    until(lambda: get(a) == "stranger, 0 visits")
    return "a login at node 1 is known at node 2; clearing the cache at node 2 clears it at node 1, too, and logs nobody out"


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(int(sys.argv[2]), sys.argv[3])
    else:
        tell(story)
