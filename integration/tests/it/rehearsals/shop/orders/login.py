"""A login in front of the shop, if the variable `SESSION` has the value of its cookie."""

import os

from django.http import HttpResponse, HttpResponseRedirect

PUBLIC_PATHS = ["/up", "/terms/"]


def require_session(get_response):
    def respond(request):
        session = os.environ.get("SESSION")
        if request.path == "/login/":
            return HttpResponse("log in")
        if session is None or request.path in PUBLIC_PATHS or request.COOKIES.get("session") == session:
            return get_response(request)
        return HttpResponseRedirect(f"/login/?next={request.path}")

    return respond
