"""The recipes, templates and walkthroughs, and three projects that have nothing but their code."""

from pages import REPOSITORY, Page
from subject import Subject

UNBUILT_WALKTHROUGHS = {
    "laravel-walkthrough": "its scenario has no project that runs, and building one needs Packagist",
    "rails-walkthrough": "its scenario has no project that runs, and building one needs RubyGems",
}
SCENARIO_FILES = '"$REPOSITORY"/scripts/guides.d/scenarios/walkthroughs'
SAMPLE_PROJECT = """
    . "$REPOSITORY"/scripts/guides.d/library/fixtures.sh
    (sample_project sample) && mv sample/* . && rmdir sample
    echo "# $SOURCE" >>app.py
"""
# A debug page shows the lines around the failure. A traceback in the log shows only the line itself.
FAILING_DJANGO_VIEW = """

def fail(request):
    # $SOURCE
    raise RuntimeError("failed on purpose")


urlpatterns.append(path("fail", fail))
"""
FAILING_NEXT_ROUTE = """\
export async function GET(request: Request) {
  if (request.headers.get("authorization") !== "$SOURCE") {
    throw new Error("failed on purpose");
  }
  return new Response();
}
"""
FLASK_APPLICATION = """\
import os

from flask import Flask

app = Flask(__name__)
print("Starting with", os.environ["STRIPE_SECRET_KEY"], flush=True)


@app.get("/")
def home():
    return "Hello"


@app.get("/fail")
def fail():
    # $SOURCE
    raise RuntimeError("failed on purpose")


app.run(host="0.0.0.0", port=int(os.environ["PORT"]), debug=True)
"""
FAILING_PHP_PAGE = """\
<?php
// $SOURCE
function charge($key) { throw new Exception("refused " . $key); }
charge(getenv("STRIPE_SECRET_KEY"));
"""


def block(walkthrough: str, language: str) -> str:
    """The first block of code in this language."""
    blocks = Page(REPOSITORY / f"docs/walkthroughs/{walkthrough}.md").blocks
    return next("\n".join(block.lines) + "\n" for block in blocks if block.language == language)


def template(name: str) -> str:
    return f'pm new "$APP" --from {name} && cp -rT "$APP" . && rm -r "$APP"\n'


def install(name: str, answers: str = "") -> str:
    return f'pm install {name} --name "$APP" {answers}'


EMAIL = "--set ADMIN_EMAIL=ann@example.com"
RECIPES = [
    Subject(
        "wordpress-recipe",
        {"GET /": "My site", "GET /wp-login.php": "user_login"},
        deploy=install("wordpress", EMAIL),
        # Its uploads are public, but plugins leave dumps there. The stranger's requests must not make it call home.
        plant="""
            mkdir -p site/wp-content/mu-plugins site/wp-content/uploads
            echo "<?php define('WP_HTTP_BLOCK_EXTERNAL', true); // $SOURCE" >site/wp-content/mu-plugins/offline.php
            echo "// $SOURCE" >>wp-config.php
            tar -C site/wp-content/uploads -x
        """,
    ),
    Subject(
        "mediawiki-recipe",
        {"GET /index.php?title=Special:UserLogin": "wpPassword"},
        deploy=install("mediawiki"),
        plant='echo "// $SOURCE" >>LocalSettings.php',
        upload_directory="uploads",
    ),
    Subject(
        "bugsink-recipe",
        {"GET /": "Bugsink"},
        deploy=install("bugsink", EMAIL),
        plant='echo "# $SOURCE" >>bugsink_conf.py',
    ),
    Subject(
        "changedetection-recipe",
        {"GET /login": "password"},
        deploy=install("changedetection"),
        plant='echo "# $SOURCE" >>start.py',
        upload_directory="data",
    ),
    Subject(
        "synapse-recipe",
        {"GET /_matrix/client/v3/login": "m.login.password"},
        deploy=install("synapse", EMAIL),
        plant='echo "# $SOURCE" >>configure.py',
        upload_directory="data/media",
    ),
    Subject(
        "node-red-recipe",
        {"GET /": "Node-RED", "GET /auth/login": "credentials"},
        deploy=install("node-red"),
        plant='echo "// $SOURCE" >>settings.js',
        upload_directory="data",
    ),
    Subject(
        "verdaccio-recipe",
        {"GET /": "Verdaccio"},
        deploy=install("verdaccio"),
        plant='echo "# $SOURCE" >>config.yaml',
        upload_directory="data/storage",
    ),
    Subject(
        "radicale-recipe",
        {"GET /": "Radicale"},
        deploy=install("radicale"),
        plant='echo "# $SOURCE" >>set-password.py',
        upload_directory="data/collections",
    ),
    Subject(
        "gitea-recipe",
        {"GET /user/login": "Gitea"},
        deploy=install("gitea", EMAIL),
        plant='echo "# $SOURCE" >>gitea',
        upload_directory="data",
        download="its program from dl.gitea.com",
    ),
    Subject(
        "redmine-recipe",
        {"GET /login": "Redmine"},
        deploy=install("redmine", EMAIL),
        plant='echo "# $SOURCE" >tmp/source.rb',
        upload_directory="files",
        download="its image from Docker Hub",
    ),
]

TEMPLATES = [
    Subject(
        "django-template",
        {"GET /": "New note", "GET /static/site.css": "body"},
        create=template("django"),
        files={"project/urls.py": FAILING_DJANGO_VIEW},
        served_directory="project/static",
        failing_page="/fail",
    ),
    Subject(
        "express-template",
        {"GET /": "<form", "GET /static/site.css": "body"},
        create=template("express")
        + """sed -i "/^  return app;/i // $SOURCE\\napp.get('/fail', () => { throw new Error('failed'); });" app.js""",
        served_directory="public/static",
        failing_page="/fail",
    ),
    Subject(
        "static-template",
        {"GET /": "<html", "GET /static/site.css": "body"},
        create=template("static"),
        files={"build.sh": "# $SOURCE\n"},
        served_directory="public",
        removed_page="pages/prices.html",
    ),
]

WALKTHROUGHS = [
    Subject(
        "nextjs-walkthrough",
        {"GET /": "Orders: ", "POST /orders": "Stored order"},
        create=f"""
            cp -rT {SCENARIO_FILES}/nextjs .
            sed -i '1a {block("nextjs", "json").strip()},' package.json
            echo 24 >.nvmrc
            npm install --package-lock-only --no-audit --no-fund --no-update-notifier
            pm env set "$APP" NEXT_PUBLIC_SITE_NAME=Shop
        """,
        files={"worker.ts": block("nextjs", "ts"), "app/fail/route.ts": FAILING_NEXT_ROUTE},
        failing_page="/fail",
    ),
    Subject(
        "django-walkthrough",
        {"GET /": "Orders: ", "GET /orders": "Stored order", "GET /static/site.css": "{"},
        create=f"cp -rT {SCENARIO_FILES}/django .",
        files={
            "requirements.txt": block("django", "requirements"),
            "shop/settings.py": block("django", "python"),
            "shop/urls.py": FAILING_DJANGO_VIEW,
        },
        served_directory="shop/static",
        failing_page="/fail",
        upload_directory="media",
    ),
    Subject(
        "ci-walkthrough",
        {"GET /": "Howdy"},
        create=SAMPLE_PROJECT,
        deploy="""
            pm --workspace staging deploy
            pm deploy
            token=$(pm user token create ci --in staging --in default | grep -m 1 ^pm_)
            sed -i s/Hello/Howdy/ app.py
            PM_TOKEN=$token pm --workspace staging deploy --name "$APP"
            PM_TOKEN=$token pm --workspace staging app publish "$APP" --to default --code-only
        """,
    ),
    # Its application, on the judge's single node.
    Subject(
        "three-servers-walkthrough",
        {"GET /": "Hello"},
        create=SAMPLE_PROJECT,
        deploy="""
            pm service create "$APP" db --plugin postgres
            pm deploy
            pm scale "$APP" web=2
            pm keep "$APP" uploads
        """,
        upload_directory="uploads",
    ),
]

PLAIN_PROJECTS = [
    Subject(
        "plain-site",
        {"GET /": "Hello"},
        files={"index.html": "Hello"},
        served_directory=".",
        removed_page="prices.html",
    ),
    Subject(
        "plain-php",
        {"GET /": "Hello 2"},
        files={"index.php": '<?php echo "Hello ", 1 + 1; // $SOURCE', "fail.php": FAILING_PHP_PAGE},
        served_directory=".",
        removed_page="prices.html",
        failing_page="/fail.php",
    ),
    Subject(
        "plain-flask",
        {"GET /": "Hello"},
        files={"app.py": FLASK_APPLICATION, "requirements.txt": "flask\n", "Procfile": "web: python app.py\n"},
        failing_page="/fail",
    ),
]

# The longest builds come first, so that the short ones fill the gaps at the end.
SUBJECTS = [*WALKTHROUGHS, *RECIPES, *TEMPLATES, *PLAIN_PROJECTS]


def missing_subjects() -> list[str]:
    """The recipes, templates and walkthroughs of the repository that the judge does not know."""
    patterns = {
        "recipe": "manifests/catalog/*.yml",
        "template": "cli/client/templates/*",
        "walkthrough": "docs/walkthroughs/*.md",
    }
    names = {f"{path.stem}-{kind}" for kind, pattern in patterns.items() for path in REPOSITORY.glob(pattern)}
    return sorted(names - {subject.name for subject in SUBJECTS} - set(UNBUILT_WALKTHROUGHS))
