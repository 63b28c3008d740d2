"""A shop with one page, whose tables the benchmark loads."""

import dj_database_url

SECRET_KEY = "only for a benchmark"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "urls"
INSTALLED_APPS = ["django.contrib.contenttypes"]
DATABASES = {"default": dj_database_url.config()}
