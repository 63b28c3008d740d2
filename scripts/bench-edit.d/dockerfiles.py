"""A well-ordered Dockerfile for each project of `shapes`: the edited line is copied as late as possible."""

NODE = "FROM node:26\nWORKDIR /app\n"
PYTHON = "FROM python:3.14-slim\nWORKDIR /app\n"

WORKSPACE = """{tool}COPY package.json {lock} ./
COPY packages/ui/package.json packages/ui/
COPY apps/site/package.json apps/site/
COPY apps/api/package.json apps/api/
RUN {install}
COPY timed ./
COPY packages/ui packages/ui
RUN cd packages/ui && {manager} run build
COPY templates templates
COPY apps/site apps/site
RUN cd apps/site && {manager} run build
COPY apps/api apps/api
RUN cd apps/api && {manager} run build
WORKDIR /app/apps/api
CMD ["node", "dist/main.js"]
"""
# The lock file of each manager with its settings, and the command that installs.
INSTALLATIONS = {
    "npm": ("package-lock.json", "npm ci"),
    "pnpm": ("pnpm-lock.yaml pnpm-workspace.yaml", "pnpm install --frozen-lockfile"),
    "yarn": ("yarn.lock", "yarn install --no-immutable"),
}

PIP_PACKAGE = """COPY pyproject.toml ./
RUN python -c "import tomllib; print(*tomllib.load(open('pyproject.toml', 'rb'))['project']['dependencies'])" \\
    | xargs pip install hatchling
COPY . .
RUN pip install --no-deps --no-build-isolation .
CMD ["shop"]
"""
UV_PACKAGE = """RUN pip install uv
COPY pyproject.toml uv.lock ./
RUN --mount=type=cache,target=/root/.cache/uv uv sync --locked --no-install-project
COPY . .
RUN --mount=type=cache,target=/root/.cache/uv uv sync --locked
CMD [".venv/bin/shop"]
"""
POETRY_PACKAGE = """RUN pip install poetry
ENV POETRY_VIRTUALENVS_IN_PROJECT=true REQUESTS_CA_BUNDLE=/etc/ssl/certs/ca-certificates.crt
COPY pyproject.toml poetry.lock ./
RUN poetry install --no-root
COPY . .
RUN poetry install --only-root
CMD [".venv/bin/shop"]
"""

DJANGO_VITE = f"""{NODE}COPY frontend/package*.json frontend/
RUN cd frontend && npm ci
COPY timed ./
COPY templates templates
COPY frontend frontend
RUN cd frontend && npm run build

{PYTHON}ENV SECRET_KEY=bench
COPY requirements.txt ./
RUN pip install -r requirements.txt gunicorn
COPY --from=0 /app/frontend/dist frontend/dist
COPY . .
RUN python manage.py collectstatic --noinput
CMD python manage.py migrate && exec gunicorn shop.wsgi
"""


def workspace(manager: str, tool: str) -> str:
    lock, install = INSTALLATIONS[manager]
    installation = "" if manager == "npm" else f"RUN npm install --global --force {tool}\n"
    settings = "ENV YARN_NODE_LINKER=node-modules\n" if manager == "yarn" else ""
    return NODE + WORKSPACE.format(tool=installation + settings, lock=lock, install=install, manager=manager)


def dockerfiles(tools: dict[str, str]) -> dict[str, str]:
    """The Dockerfiles by the names of their projects. `tools` has the npm package of each package manager."""
    return {
        **{f"{manager}-workspace": workspace(manager, tool) for manager, tool in tools.items()},
        "pip-package": PYTHON + PIP_PACKAGE,
        "uv-package": PYTHON + UV_PACKAGE,
        "poetry-package": PYTHON + POETRY_PACKAGE,
        "django-vite": DJANGO_VITE,
    }
