"""nginx serves pages from the node beside it, with memcached_pass. One PURGE removes all pages of an article from all of them."""
import http.client
import os
import socket

from story import clients, start, tell, until

CONFIG = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .; %s }"""
SERVER = "server { listen unix:web%d; location / { set $memcached_key $uri; memcached_pass 127.0.0.1:%s; } }"
PAGES = {"/7": ["article:7"], "/7/print": ["article:7"], "/": ["article:7", "article:8"], "/8": ["article:8"]}


def page(server, path):
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(f"web{server}")
    connection.request("GET", path)
    response = connection.getresponse()
    return response.read().decode() if response.status == 200 else response.status


def all_serve(paths):
    return all(page(server, path) == (f"the page {path}" if path in paths else 404) for server in range(3) for path in PAGES)


def story(*ports):
    nodes = clients(ports)
    with open("nginx.conf", "w") as f:
        f.write(CONFIG % "".join(SERVER % (i, node.config_get("memcached-port")["memcached-port"]) for i, node in enumerate(nodes)))
    start("/usr/sbin/nginx", "-p", os.getcwd(), "-c", "nginx.conf", "-e", "stderr")
    for path, tags in PAGES.items():
        nodes[0].execute_command("SET", path, f"the page {path}", "TAG", *tags)
    until(lambda: os.path.exists("nginx.pid") and all_serve(PAGES))
    nodes[1].execute_command("PURGE", "article:7")
    until(lambda: all_serve(["/8"]))
    return "three web servers serve pages from their own nodes, and one PURGE removes the pages of an article from all"


tell(story)
