"""A page that stores the name in `?add=` as a row and as a file, and lists both."""

import os

from django.conf import settings
from django.contrib.auth.models import Group
from django.core.files.base import ContentFile
from django.core.files.storage import default_storage
from django.http import HttpResponse
from django.urls import path


def index(request):
    if name := request.GET.get("add"):
        Group.objects.create(name=name)
        default_storage.save(name + ".txt", ContentFile(b""))
    request.get_host()
    rows = [group.name for group in Group.objects.all()]
    words = [settings.REGION, str(settings.DEBUG)]
    return HttpResponse(" ".join(words + rows + os.listdir(settings.MEDIA_ROOT)))


urlpatterns = [path("", index)]
