# The Django shop of the end-to-end tests gets two pull requests at a real Gitea: a harmless one, and a dropped column.
sources=$repository/integration/tests/it/rehearsals
python=/opt/paasmaker-tests/django/bin/python

start_cluster 1
cp -r "$sources/shop" shop
cd shop
mkdir -p uploads/products orders/management/commands
touch uploads/products/README
cat >orders/management/commands/anonymize.py <<'END'
from django.core.management import BaseCommand
from orders.models import Order


class Command(BaseCommand):
    def handle(self, **options):
        Order.objects.update(email="customer@example.com")
END
cat >manifest.yml <<END
manifest: {format: 1}
application:
  name: shop
  keep: [uploads]
  release: {commands: [$python manage.py migrate]}
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters: {launch_command: "$python -m gunicorn wsgi --bind 0.0.0.0:%(port)d --threads 4"}
    health: {path: /up}
services: [{name: db, plugin: paasmaker.service.postgres}]
END
replace "'$python " "'python "
git init --quiet
git add .
git commit --quiet --message 'Open the shop'
start_forge
git push --quiet origin main

pm env set shop BILLING_URL=https://billing.example.com/
echo sk_live_guide | pm env set shop STRIPE_KEY
show 'pm repository connect' --input "$token"
pm run shop -- "$python" data.py fill 100
curl --fail --output /dev/null https://web.shop.default.apps.example.com/orders/

cp -r "$sources/releases/harmless/." .
open_pull_request notes 'Add notes to orders'
show 'pm repository show' --until 'pr-1 +deployed'
show 'pm repository previews' --input sk_test_guide
show 'pm repository previews'
eventually prints 'their data +scrubbed' pm repository show shop
eventually prints 'pr-1 .* passed' pm repository show shop

cp -r "$sources/releases/dropped_column/." .
open_pull_request coupons 'Remove coupons'
show 'curl' --until 'A rollback is'
show 'pm repository fetch'
