"""The web server of the sites in Python."""
import os
import socketserver
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server


class Threaded(socketserver.ThreadingMixIn, WSGIServer):
    request_queue_size = 128


class Quiet(WSGIRequestHandler):
    def log_message(self, *_):
        pass


def serve(application):
    make_server("127.0.0.1", int(os.environ["PORT"]), application, Threaded, Quiet).serve_forever()
