# The project's settings, fitted to the cluster. The build writes this file.
import importlib, os, urllib.parse

own = importlib.import_module(__name__.rpartition("_")[0])
globals().update({name: getattr(own, name) for name in dir(own) if name.isupper()})
setting = globals().get

# The router passes on only this application's hostnames, and sets this header itself.
ALLOWED_HOSTS = [*setting("ALLOWED_HOSTS", []), "*"]
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")

DEBUG = any(os.getenv(name, "").lower() in ("1", "true") for name in ("DEBUG", "DJANGO_DEBUG"))
if not setting("LOGGING"):
    # Without debug mode, Django would only mail its errors.
    LOGGING = {
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {"stderr": {"class": "logging.StreamHandler"}},
        "root": {"handlers": ["stderr"], "level": "WARNING"},
    }

url = urllib.parse.urlsplit(os.getenv("DATABASE_URL", ""))
engine = {"postgres": "postgresql", "postgresql": "postgresql", "mysql": "mysql"}.get(url.scheme)
if engine and url.hostname in os.getenv("PM_SERVICES", ""):
    database = setting("DATABASES", {}).get("default", {})
    if engine[:5] not in (database.get("ENGINE") or ""):
        database = {"ENGINE": "django.db.backends." + engine}
    database.update(HOST=url.hostname, PORT=url.port, NAME=url.path[1:])
    database.update(USER=urllib.parse.unquote(url.username), PASSWORD=urllib.parse.unquote(url.password))
    DATABASES = {**setting("DATABASES", {}), "default": database}

# Files that were collected or committed in the project's own directory are collected too.
sources = list(setting("STATICFILES_DIRS", []))
old_root = str(setting("STATIC_ROOT") or "")
if os.path.isdir(old_root) and old_root not in map(str, sources):
    sources.append(old_root)
STATICFILES_DIRS = [one for one in sources if isinstance(one, (tuple, list)) or os.path.isdir(one)]
STATIC_ROOT = os.path.expanduser("~/{static}")
if str(setting("COMPRESS_ROOT")) == old_root:
    COMPRESS_ROOT = STATIC_ROOT
if "{media}" and not os.getenv("MEDIA_ROOT"):
    MEDIA_ROOT = os.path.expanduser("~/{media}")
