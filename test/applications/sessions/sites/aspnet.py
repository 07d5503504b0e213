"""Replays Get, Set, Refresh and Remove of src/Caching/StackExchangeRedis/src/RedisCache.cs in dotnet/aspnetcore at be5f00bc.
The site keeps each login under a new key, with a sliding expiry."""
import json
import uuid

import replay
from replay import send

InstanceName = "aspnet:"
IDLE_S, TICKS_PER_S = 1200, 10 ** 7


def get_and_refresh(id, *fields):
    _, sliding, *values = send("HMGET", InstanceName + id, "absexp", "sldexp", *fields)
    if sliding:
        send("EXPIRE", InstanceName + id, int(sliding) // TICKS_PER_S)
    return values


class Entry(replay.Session):
    def load(self, id):
        data, = get_and_refresh(id, "data")
        if data:
            self.id, (self.user, self.cart) = id, json.loads(data)

    def save(self, **changes):
        if not changes:
            get_and_refresh(self.id)
            return
        self.id = self.id or str(uuid.uuid4())
        data = json.dumps([changes.get("user", self.user), changes.get("cart", self.cart)])
        batch = replay.store.pipeline(transaction=False)
        batch.execute_command("HMSET", InstanceName + self.id, "absexp", -1, "sldexp", IDLE_S * TICKS_PER_S, "data", data)
        batch.expire(InstanceName + self.id, IDLE_S).execute()

    def renew(self, user):
        if self.id:
            self.destroy()
        self.id = None
        self.save(user=user)

    def destroy(self):
        send("UNLINK", InstanceName + self.id)


replay.serve(Entry)
