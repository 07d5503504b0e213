"""django-cacheops, which caches the ORM's queries and invalidates them when a model is saved."""
import os

import shop

Item = shop.configure(INSTALLED_APPS=["cacheops", "shop"], CACHEOPS_REDIS=os.environ["STORE_URL"], CACHEOPS_PREFIX=lambda _: "cacheops:",
                      CACHEOPS_LRU=True, CACHEOPS={"shop.*": {"ops": "all", "timeout": 3600}})
import cacheops  # noqa: E402 (it reads the settings)


def change(way, number, version):
    if way == "tags":
        Item(number, version).save()
    else:
        Item.objects.filter(id=number).update(version=version)
        {"pattern": lambda: cacheops.invalidate_model(Item), "flush": cacheops.invalidate_all}[way]()


@cacheops.cached_as(Item.objects.filter(id=1))
def has_first_row():
    return Item.objects.filter(id=1).exists()


shop.serve(Item.load, change, has_first_row)
