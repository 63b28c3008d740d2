//! Tabs that were opened before a deployment.

use anyhow::Result;
use integration::{DevProcess, TestApp, eventually, pm_program};
use testing::{need, require};

use super::run;
use crate::console::run_script;
use crate::needs::write;
use crate::support::deploy;

const VITE: [(&str, &str); 4] = [
    ("chart.js", "export const text = 'Chart 0';"),
    ("package.json", r#"{"type": "module", "scripts": {"build": "vite build"}, "dependencies": {"vite": "^7"}}"#),
    (
        "index.html",
        r#"<!doctype html><button id="more">More</button><p id="output"></p>
        <form><label>Name <input id="visitor"></label><button>Order</button></form>
        <script type="module" src="/main.js"></script>"#,
    ),
    (
        "main.js",
        "more.onclick = async () => { output.textContent = (await import('./chart.js')).text; };
        document.forms[0].onsubmit = () => { output.textContent = `Thanks, ${visitor.value}`; return false; };",
    ),
];

const NEXT: [(&str, &str); 5] = [
    ("app/chart.js", "export const text = 'Chart 0';"),
    (
        "package.json",
        r#"{"scripts": {"build": "next build", "start": "next start"},
        "dependencies": {"next": "^16", "react": "^19", "react-dom": "^19"}}"#,
    ),
    ("app/layout.js", "export default function Layout({ children }) { return <html><body>{children}</body></html>; }"),
    ("app/order.js", "'use server';\nexport async function order(_, form) { return `Thanks, ${form.get('name')}`; }"),
    (
        "app/page.js",
        "'use client';
        import { useActionState, useState } from 'react';
        import { order } from './order';
        export default function Page() {
          const [chart, setChart] = useState('');
          const [thanks, submit] = useActionState(order, '');
          return <>
            <button onClick={async () => setChart((await import('./chart')).text)}>More</button><p>{chart}</p>
            <form action={submit}><label>Name <input name='name' /></label><button>Order</button></form><p>{thanks}</p>
          </>;
        }",
    ),
];

const DJANGO: [(&str, &str); 7] = [
    ("static/js/chart.js", "export const text = 'Chart 0';"),
    ("requirements.txt", "django\n"),
    (
        "manage.py",
        "import os, sys\nfrom django.core.management import execute_from_command_line\n\
         os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\nexecute_from_command_line(sys.argv)\n",
    ),
    (
        "shop/wsgi.py",
        "import os\nfrom django.core.wsgi import get_wsgi_application\n\
         os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\napplication = get_wsgi_application()\n",
    ),
    (
        "shop/settings.py",
        "import os\nfrom pathlib import Path\nBASE_DIR = Path(__file__).resolve().parent.parent\n\
         SECRET_KEY = os.environ['SECRET_KEY']\nROOT_URLCONF = 'shop.urls'\n\
         INSTALLED_APPS = ['django.contrib.staticfiles']\nMIDDLEWARE = ['django.middleware.csrf.CsrfViewMiddleware']\n\
         TEMPLATES = [{'BACKEND': 'django.template.backends.django.DjangoTemplates', 'DIRS': ['templates']}]\n\
         DATABASES = {'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': BASE_DIR / 'db.sqlite3'}}\n\
         STATIC_URL = '/files/'\nSTATICFILES_DIRS = [BASE_DIR / 'static']\nSTATIC_ROOT = BASE_DIR / 'collected'\n\
         STORAGES = {'staticfiles': {'BACKEND': 'django.contrib.staticfiles.storage.ManifestStaticFilesStorage'}}\n",
    ),
    (
        "shop/urls.py",
        "from django.shortcuts import render\nfrom django.urls import path\n\
         urlpatterns = [path('', lambda request: render(request, 'page.html', {'name': request.POST.get('name')}))]\n",
    ),
    (
        "templates/page.html",
        r#"{% load static %}<!doctype html><p id="output">{% if name %}Thanks, {{ name }}{% endif %}</p>
        <button onclick="import('{% static "js/chart.js" %}').then(js => output.textContent = js.text)">More</button>
        <form method="post">{% csrf_token %}<label>Name <input name="name"></label><button>Order</button></form>"#,
    ),
];

/// Runs the judge on a project whose first file is loaded on demand.
async fn judge(files: &[(&str, &str)]) -> Result<()> {
    require(&[need::CHROMIUM, need::PLAYWRIGHT, need::NPM, need::VENV]);
    let dev = DevProcess::start().await?;
    let project = write(&dev, "shop", files)?;
    let [program, logins] = [pm_program()?, dev.config_home()].map(|path| path.display().to_string());

    run_script("open-tabs", &dev, &[&program, &logins, &project, files[0].0]).await?;

    dev.mark_passed();
    Ok(())
}

/// G6
#[tokio::test]
async fn tabs_of_vite_survive() -> Result<()> {
    judge(&VITE).await
}

/// G5, G6
#[tokio::test]
async fn tabs_of_next_survive() -> Result<()> {
    judge(&NEXT).await
}

#[tokio::test]
async fn tabs_of_django_survive() -> Result<()> {
    judge(&DJANGO).await
}

mod gate {
    use super::*;

    const SERVER: &str = "
import http.server, os
class Files(http.server.SimpleHTTPRequestHandler):
    def send_head(self):
        return self.send_error(404) if 'staff' in self.path else super().send_head()
os.chdir('dist')
http.server.ThreadingHTTPServer(('', int(os.environ['PORT'])), Files).serve_forever()
";

    /// Deploys a server that publishes only `dist`, and hides one file there. Its build makes files with this hash.
    async fn deploy_hash(dev: &DevProcess, hash: &str) -> Result<()> {
        let mut application = TestApp::command("shop", "python3 server.py")?;
        application.file("server.py", SERVER)?;
        let files = format!("dist/assets/app-{hash}.js dist/assets/app-{hash}.js.map private/assets/admin-{hash}.js");
        let guarded = format!("echo a larger file >dist/assets/staff-{hash}.js");
        application.prepare(&["mkdir -p {dist,private}/assets", &format!("echo {hash} | tee {files}"), &guarded])?;
        deploy(dev, &application).await?;

        // Files are collected in the background, and the next release must not come before that has ended.
        let stores = format!(
            "grep -r app-{hash}.js {}/heart/assets --include=index.json -l | grep -v partial",
            dev.data().display()
        );
        eventually("its files are kept", async || run(dev, &stores).await.ok()).await.map(drop)
    }

    #[tokio::test]
    async fn only_public_hashed_files_of_earlier_releases_are_served_until_they_may_have_leaked() -> Result<()> {
        let dev = DevProcess::start().await?;
        let host = DevProcess::host("shop");
        let status = async |name: &str| anyhow::Ok(dev.get(&host, &format!("/assets/{name}")).await?.status);
        let becomes = async |name: &str, wanted| {
            eventually(name, async || status(name).await.ok().filter(|status| *status == wanted)).await.map(drop)
        };
        run(&dev, "pm env set shop API_KEY --generate").await?;
        for hash in ["1111aaaa", "2222aaaa", "3333aaaa"] {
            deploy_hash(&dev, hash).await?;
        }

        let oldest = dev.get(&host, "/assets/app-1111aaaa.js?v=1").await?;
        assert_eq!((oldest.text().trim(), oldest.header("content-type")), ("1111aaaa", Some("text/javascript")));
        for name in ["app-1111aaaa.js.map", "admin-1111aaaa.js", "staff-1111aaaa.js", "app-9999aaaa.js"] {
            assert_eq!(status(name).await?, 404, "{name}");
        }

        run(&dev, "pm route access allow shop 192.0.2.1").await?;
        becomes("app-1111aaaa.js", 403).await?;
        run(&dev, "pm route access allow shop 127.0.0.1 --yes; pm release purge shop").await?;
        becomes("app-2222aaaa.js", 404).await?;

        deploy_hash(&dev, "4444aaaa").await?;
        assert_eq!(status("app-3333aaaa.js").await?, 200);
        run(&dev, "echo another-value | pm env set shop API_KEY").await?;
        assert_eq!(status("app-3333aaaa.js").await?, 404);
        deploy_hash(&dev, "5555aaaa").await?;
        assert_eq!(status("app-4444aaaa.js").await?, 404);
        dev.mark_passed();
        Ok(())
    }
}
