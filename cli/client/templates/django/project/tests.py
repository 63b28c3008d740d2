from django.test import Client, TestCase

from .models import Note


class SiteTests(TestCase):
    def test_a_new_note_appears_on_the_home_page(self):
        response = self.client.post("/", {"text": "Water the plants"}, follow=True)

        self.assertRedirects(response, "/")
        self.assertContains(response, "<li>Water the plants</li>")

    def test_html_in_a_note_is_escaped(self):
        Note.objects.create(text="<b>bold</b>")

        response = self.client.get("/")

        self.assertContains(response, "&lt;b&gt;bold&lt;/b&gt;")

    def test_blank_and_overlong_notes_are_refused(self):
        for text in ["  ", "x" * 501]:
            response = self.client.post("/", {"text": text})

            self.assertContains(response, "errorlist")
            self.assertFalse(Note.objects.exists())

    def test_a_post_without_a_csrf_token_is_refused(self):
        client = Client(enforce_csrf_checks=True)

        response = client.post("/", {"text": "Water the plants"})

        self.assertEqual(response.status_code, 403)

    def test_the_health_check_succeeds(self):
        self.assertEqual(self.client.get("/up").status_code, 200)
