from django import forms
from django.http import HttpResponse
from django.shortcuts import redirect, render

from .models import Note

NOTES_SHOWN = 100


class NoteForm(forms.ModelForm):
    class Meta:
        model = Note
        fields = ["text"]
        labels = {"text": "New note"}


def home(request):
    form = NoteForm(request.POST if request.method == "POST" else None)
    if form.is_valid():
        form.save()
        return redirect("home")

    context = {"form": form, "notes": Note.objects.all()[:NOTES_SHOWN]}
    return render(request, "home.html", context)


def up(request):
    """Answers the health check in manifest.yml."""
    return HttpResponse("OK", content_type="text/plain")
