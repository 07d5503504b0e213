"""A site for libraries that Debian and npm do not have. A subclass of Session sends the commands that the library's source sends."""
import os
import time
import urllib.parse

import redis

import web

store = redis.Redis.from_url(os.environ["STORE_URL"], ssl_ca_certs=os.environ["STORE_CA"], decode_responses=True)
store.response_callbacks.clear()
send = store.execute_command


class Invalidated(Exception):
    """The library has noticed that the session ended during the request."""


class Session:
    """Lives for one request. A subclass has load(id), save(**changes), renew(user) and destroy(). The browser's cookie becomes `id`."""
    id, user, cart = None, None, 0

    def add_to_cart(self, pause_s):
        time.sleep(pause_s)
        self.save(cart=self.cart + 1)

    def answer(self, path, query):
        found = f"{self.user or 'guest'} {self.cart}"
        if path == "/cart":
            self.add_to_cart(int(query["ms"]) / 1000)
        elif path == "/login" or path == "/rotate" and self.user:
            self.renew(query.get("user", self.user))
        elif path == "/logout" and self.user:
            self.destroy()
            self.id = None
        elif self.id:
            self.save()
        return found


def serve(kind):
    def application(request, respond):
        session, cookie = kind(), request.get("HTTP_COOKIE", "").partition("=")[2]
        if cookie:
            session.load(cookie)
        try:
            status, text = "200 OK", session.answer(request["PATH_INFO"], dict(urllib.parse.parse_qsl(request["QUERY_STRING"])))
        except Invalidated:
            status, text = "400 Bad Request", "the session has ended"
        respond(status, [("Set-Cookie", f"id={session.id or ''}")])
        return [text.encode()]

    web.serve(application)
