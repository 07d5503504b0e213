"""redis_py: its pipelines are transactions, and its locks are released by a script."""
import threading

from story import clients, tell, until


def visit(client):
    """Pages that are counted in a pipeline, 50 at a time."""
    for _ in range(10):
        pipeline = client.pipeline()
        for _ in range(50):
            pipeline.incr("redis_py:visits").sadd("redis_py:pages", "home")
        pipeline.execute()


def story(*ports):
    first, second, third = nodes = clients(ports)
    threads = [threading.Thread(target=visit, args=[node]) for node in nodes]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    until(lambda: all(node.get("redis_py:visits") == "1500" for node in nodes))

    with first.lock("redis_py:report", timeout=60):
        assert not second.lock("redis_py:report", blocking=False).acquire()
    assert second.lock("redis_py:report", timeout=60, blocking=False).acquire()
    return "1500 visits that pipelines counted on three nodes are 1500 everywhere; a lock of node 1 is held at node 2, and free when released"


tell(story)
