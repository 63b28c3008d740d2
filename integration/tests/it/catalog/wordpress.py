"""Checks WordPress: each text is a post that contains the address of an uploaded file."""

import os

from client import Client, main, require


def sign_in() -> Client:
    client = Client()
    client.get("/wp-login.php").expect(200)
    form = {"log": os.environ["ADMIN_USER"], "pwd": os.environ["ADMIN_PASSWORD"]}
    client.post("/wp-login.php", form=form, follow=False).expect(302)
    nonce = client.get("/wp-admin/admin-ajax.php?action=rest-nonce").expect(200)
    client.headers["X-WP-Nonce"] = nonce.text
    return client


def guard() -> None:
    visitor = Client()
    for page in "install", "setup-config":
        visitor.get(f"/wp-admin/{page}.php").expect(404)
    registration = visitor.get("/wp-login.php?action=register").expect(200)
    require("registration=disabled" in registration.url, "registration is open")
    visitor.post("/wp-json/wp/v2/posts", json={"title": "guard"}).expect(401)
    comment = {"comment_post_ID": "1", "author": "A", "email": "a@example.com", "comment": "guard"}
    visitor.post("/wp-comments-post.php", form=comment).expect(403)


def write(text: str) -> None:
    client = sign_in()
    file = client.post("/wp-json/wp/v2/media", files={"file": (f"file-{text}.txt", text.encode())})
    content = file.expect(201).json()["source_url"]
    post = {"title": text, "slug": text, "content": f"[{content}]", "status": "publish"}
    client.post("/wp-json/wp/v2/posts", json=post).expect(201)


def read(text: str) -> bool:
    client = sign_in()
    posts = client.get(f"/wp-json/wp/v2/posts?slug={text}").expect(200).json()
    if not posts:
        return False
    address = client.get(posts[0]["link"]).expect(200).find(r"\[(http[^]]+\.txt)\]")
    require(client.get(address).expect(200).text == text, "the file has other content")
    return True


main(guard, write, read)
