from django.contrib import admin
from django.urls import path

from . import views

urlpatterns = [
    path("", views.home, name="home"),
    path("up", views.up),
    path("admin/", admin.site.urls),
]
