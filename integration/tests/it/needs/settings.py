"""Settings as they are on a developer's machine."""

import os
from pathlib import Path

BASE_DIR = Path(__file__).resolve().parent.parent
SECRET_KEY = os.environ["SECRET_KEY"]
PARTNER_KEY = os.environ["PARTNER_KEY"]
REGION = os.environ["REGION"]
DEBUG = True
ALLOWED_HOSTS = ["localhost"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "django.contrib.staticfiles"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "localhost", "NAME": "mine"}}
STATIC_URL = "static/"
STATICFILES_DIRS = [BASE_DIR / "styles"]
MEDIA_ROOT = BASE_DIR / "uploads"
