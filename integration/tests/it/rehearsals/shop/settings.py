"""A shop that keeps its orders in the database of `DATABASE_URL`, or else in SQLite."""

from pathlib import Path

import dj_database_url
import pymysql

pymysql.install_as_MySQLdb()

BASE_DIR = Path(__file__).resolve().parent
SECRET_KEY = "only for tests"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "orders.urls"
INSTALLED_APPS = ["orders"]
MIDDLEWARE = ["orders.login.require_session"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
DATABASES = {"default": dj_database_url.config(default=f"sqlite:///{BASE_DIR}/data/shop.sqlite3", conn_max_age=60)}
MEDIA_ROOT = BASE_DIR / "uploads"
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "WARNING"},
}
