"""The database and the paths of the sites in Django."""
import os

import django
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import models
from django.http import HttpResponse
from django.urls import re_path

import web

urlpatterns = []


def configure(**more):
    """Returns the model of the rows."""
    database = {"ENGINE": "django.db.backends.mysql", "HOST": os.path.abspath("database/socket"), "NAME": os.environ["DATABASE"]}
    settings.configure(SECRET_KEY="apple", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, DATABASES={"default": database},
                       DEBUG_PROPAGATE_EXCEPTIONS=True, **more)
    django.setup()

    class Item(models.Model):
        version = models.IntegerField()

        class Meta:
            app_label, db_table = "shop", "items"

        @classmethod
        def load(cls, number):
            return cls.objects.extra(select={"copy": "CONCAT(version, '@', UNIX_TIMESTAMP(NOW(6)))"}).get(id=number).copy

    return Item


def serve(read, change, others, lock=None):
    def page(request):
        if request.path == "/others":
            return HttpResponse("ok" if others() else "wrong")
        if request.path == "/lock":
            return HttpResponse("held" if lock() else "busy")
        rows = [(way, int(number)) for way, number in (row.split(".") for row in request.GET["rows"].split(","))]
        if request.path == "/read":
            return HttpResponse(" ".join(read(number) for _, number in rows))
        for row in rows:
            change(*row, int(request.GET["version"]))
        return HttpResponse("ok " * len(rows))

    urlpatterns.append(re_path("", page))
    web.serve(get_wsgi_application())
