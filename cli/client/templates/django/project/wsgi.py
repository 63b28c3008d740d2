"""The entry point for gunicorn."""

import os

from django.core import wsgi

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "project.settings")
application = wsgi.get_wsgi_application()
