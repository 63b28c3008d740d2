"""The page, and the scrubbing command."""

import os
import time

from django.db import connection
from django.http import HttpRequest, JsonResponse
from django.urls import path
from title import TITLE


def home(request: HttpRequest) -> JsonResponse:
    age = time.time() - float(os.environ["STARTED"])
    with connection.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM django_migrations")
        return JsonResponse({"title": TITLE, "age": age, "migrations": cursor.fetchone()[0]})


def anonymize() -> None:
    with connection.cursor() as cursor:
        cursor.execute("UPDATE users SET email = id || '@example.com', name = 'Customer', password = ''")


urlpatterns = [path("", home)]
