
# The node cannot serve files at a computed STATIC_URL, because its routes are fixed before the build.
def static_files(get_response):
    from django.conf import settings
    from django.utils._os import safe_join
    from django.views.static import serve

    def respond(request):
        prefix = urllib.parse.urlsplit(settings.STATIC_URL).path
        path = request.path[len(prefix):].lstrip("/")
        if request.path.startswith(prefix) and os.path.isfile(safe_join(STATIC_ROOT, path)):
            return serve(request, path, STATIC_ROOT)
        return get_response(request)

    return respond

# In Django 1, a new MIDDLEWARE would turn off MIDDLEWARE_CLASSES.
if "WhiteNoise" not in str(setting("MIDDLEWARE")) and (setting("MIDDLEWARE") or not setting("MIDDLEWARE_CLASSES")):
    MIDDLEWARE = [__name__ + ".static_files", *(setting("MIDDLEWARE") or [])]
