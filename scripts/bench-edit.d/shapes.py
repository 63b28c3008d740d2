"""Projects with real package managers and real packages. They have no manifest, and need their registries."""

import json
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from projects import APPLICATION, TIMED

# The packages of npm that have the package managers.
MANAGERS = {"npm": "npm@11", "pnpm": "pnpm@10", "yarn": "@yarnpkg/cli-dist@4"}

FRONTEND_PACKAGES = {
    "dependencies": {
        "react": "19",
        "react-dom": "19",
        "@mui/material": "7",
        "@emotion/react": "11",
        "@emotion/styled": "11",
    },
    "devDependencies": {"vite": "7", "tailwindcss": "4", "@tailwindcss/vite": "4", "typescript": "5"},
}
FRONTEND = {
    "index.html": '<script type="module" src="/main.js"></script>',
    "main.js": """import "./style.css";
import { Button } from "@mui/material";
import { createElement } from "react";
import { createRoot } from "react-dom/client";
createRoot(document.body).render(createElement(Button, {}, "Order"));
""",
    "style.css": '@import "tailwindcss";\n@source "~/templates";\n',
    "vite.config.mjs": 'import tailwind from "@tailwindcss/vite";\nexport default { plugins: [tailwind()] };\n',
}
API = """import express from "express";
import line from "./line.txt";
express().use((_, response) => response.send(line)).listen(process.env.PORT);
"""

PYPROJECT = """[project]
name = "shop"
version = "1"
requires-python = ">=3.11"
dependencies = ["flask", "pandas", "pillow", "requests", "waitress"]

[project.scripts]
shop = "shop:main"

[build-system]
requires = ["hatchling"]
build-backend = "hatchling.build"
"""
PYTHON_SERVER = """import os, pathlib, flask, waitress
def main():
    application = flask.Flask(__name__)
    application.get("/<name>")(lambda name: pathlib.Path(__file__).with_name(name).read_text())
    waitress.serve(application, port=os.environ["PORT"])
"""

DJANGO_SETTINGS = "import os\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n"
DJANGO = {
    "requirements.txt": "django\n",
    "manage.py": f"{DJANGO_SETTINGS}from django.core import management\nmanagement.execute_from_command_line()\n",
    "shop/wsgi.py": f"{DJANGO_SETTINGS}from django.core import wsgi\napplication = wsgi.get_wsgi_application()\n",
    "shop/settings.py": """import os
SECRET_KEY = os.environ["SECRET_KEY"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = ["django.contrib.staticfiles"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
STATIC_URL = "/static/"
STATIC_ROOT = "collected"
STATICFILES_DIRS = ["frontend/dist"]
""",
    "shop/urls.py": """import pathlib
from django import http, urls
line = pathlib.Path(__file__).with_name("line.txt").read_text()
urlpatterns = [urls.re_path("", lambda request: http.HttpResponse(line))]
""",
}


def write(directory: Path, files: dict[str, object]) -> None:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content if isinstance(content, str) else json.dumps(content))


def run(directory: Path, *command: str) -> str:
    return subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def frontend(project: Path, path: str, **further_packages: str) -> None:
    top = "/".join([".."] * len(Path(path).parts))
    package = {
        "name": "site",
        "version": "1.0.0",
        "scripts": {"build": f"bash {top}/timed vite build"},
        "dependencies": FRONTEND_PACKAGES["dependencies"] | further_packages,
        "devDependencies": FRONTEND_PACKAGES["devDependencies"],
    }
    write(project / path, {name: text.replace("~", top) for name, text in FRONTEND.items()} | {"package.json": package})
    write(project, {"templates/page.html": '<p class="p-4">', "timed": TIMED})


def workspace(manager: str, project: Path) -> tuple[str, str]:
    """A library, a site and a server. The line is in the server."""
    program = ["npx", "--yes", "--package", MANAGERS[manager], "--", manager]
    local = "*" if manager == "npm" else "workspace:*"
    bundle = "bash ../../timed esbuild main.js --bundle --platform=node --outdir=dist"
    member = {"version": "1.0.0", "scripts": {"build": bundle}, "devDependencies": {"esbuild": "0.25"}}
    server = {"scripts": {"build": bundle, "start": "node dist/main.js"}, "dependencies": {"express": "5", "ui": local}}
    top = {"name": APPLICATION, "private": True, "workspaces": ["apps/*", "packages/*"]}

    frontend(project, "apps/site", ui=local)
    version = run(project.parent, *program, "--version")
    write(project, {"package.json": top | {"packageManager": f"{manager}@{version}"}})
    write(project / "packages/ui", {"package.json": member | {"name": "ui"}, "main.js": "export const label = 1;\n"})
    write(project / "apps/api", {"package.json": member | server | {"name": "api"}, "main.js": API})
    if manager == "pnpm":
        write(project, {"pnpm-workspace.yaml": {"packages": top["workspaces"]}})

    only_lock = {"npm": "--package-lock-only", "pnpm": "--lockfile-only", "yarn": "--mode=update-lockfile"}
    run(project, *program, "install", only_lock[manager])
    return "apps/api/line.txt", "api"


def package(locker: str | None, project: Path) -> tuple[str, str]:
    """A Python package with a command of its own."""
    write(project, {"pyproject.toml": PYPROJECT, "src/shop/__init__.py": PYTHON_SERVER, "Procfile": "web: shop\n"})
    if locker:
        tools = project.with_name("tools")
        run(project, sys.executable, "-m", "venv", str(tools))
        run(project, str(tools / "bin/pip"), "install", "--quiet", locker)
        run(project, str(tools / "bin" / locker), "lock")
    return "src/shop/line.txt", "web"


def django_vite(project: Path) -> tuple[str, str]:
    """The line is in the backend, whose templates Tailwind reads."""
    write(project, dict(DJANGO))
    frontend(project, "frontend")
    run(project / "frontend", "npm", "install", "--package-lock-only")
    return "shop/line.txt", "web"


# Each function writes a project, and returns the file to edit and the type that serves it.
SHAPES: dict[str, Callable[[Path], tuple[str, str]]] = {
    **{f"{manager}-workspace": partial(workspace, manager) for manager in MANAGERS},
    **{f"{locker or 'pip'}-package": partial(package, locker) for locker in [None, "uv", "poetry"]},
    "django-vite": django_vite,
}
