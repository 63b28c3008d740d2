# The plan of a project with Celery is shown. Then a worker that ignores the signal meets its grace period.
start_cluster 1

mkdir -p celery/shop/shop
cd celery/shop
printf '%s\n' django 'celery[redis]' gunicorn >requirements.txt
echo 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")' >manage.py
echo 'application = get_wsgi_application()' >shop/wsgi.py
printf '%s\n' 'from celery import Celery' '' 'app = Celery("shop")' >shop/celery.py
cat >shop/settings.py <<'END'
import os

CELERY_BROKER_URL = os.environ.get("CELERY_BROKER_URL", "redis://localhost:6379/0")
CELERY_BEAT_SCHEDULE = {"invoices": {"task": "shop.tasks.send_invoices", "schedule": 3600}}
END
show 'pm deploy --dry-run'

cd
sample_project shop
block procfile >Procfile
cat >worker.py <<'END'
import signal

signal.signal(signal.SIGTERM, signal.SIG_IGN)
while True:
    signal.pause()
END
pm service create shop queue --plugin managedredis
pm deploy
show 'pm scale'
prints '^redis://' pm run shop -- printenv REDIS_URL

eval "$(block sh 3)"
show 'pm status' --until 'was killed'

echo '# A change.' >>worker.py
show 'pm deploy'
