"""A Django page with one query. Run as a program, this creates its database."""
import django
from django.conf import settings

settings.configure(
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="benchmark",
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "page.db"}},
)
django.setup()

from django.contrib.auth.models import Permission
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.template import Context, Engine
from django.urls import path

PAGE = Engine().from_string("<ul>{% for row in rows %}<li>{{ row.name }}{% endfor %}</ul>")
urlpatterns = [path("", lambda _: HttpResponse(PAGE.render(Context({"rows": Permission.objects.order_by("id")}))))]
application = get_wsgi_application()

if __name__ == "__main__":
    call_command("migrate", verbosity=0)
