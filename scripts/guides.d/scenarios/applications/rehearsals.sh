# The Django shop of the end-to-end tests rehearses a harmless release, and two that fail.
sources=$repository/integration/tests/it/rehearsals
python=/opt/paasmaker-tests/django/bin/python

# Usage: check_out RELEASE. Adds a release's files to those of the harmless one, and puts its migration last.
check_out() {
    rm -f orders/migrations/0003_*
    local migration
    migration=$(basename "$sources/releases/$1"/orders/migrations/0002_*)
    sed 's/0001_initial/0002_order_note/' "$sources/releases/$1/orders/migrations/$migration" \
        >"orders/migrations/${migration/0002/0003}"
}

start_cluster 1
cp -r "$sources/shop" shop
cd shop
mkdir uploads
touch uploads/README
cat >manifest.yml <<END
manifest: {format: 1}
application:
  name: shop
  keep: [uploads]
  env: {BILLING_URL: "https://billing.example.com/"}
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
replace_in_output "$python" python
pm deploy
pm run shop -- "$python" data.py fill 100
for page in orders/ orders/ orders/ orders/3/ orders/3/ terms/; do
    curl --fail --output /dev/null "https://web.shop.default.apps.example.com/$page"
done
eventually prints /terms/ pm logs shop --requests
pm service backup shop --all

cp -r "$sources/releases/harmless/." .
show 'pm deploy --rehearse'
show 'pm release promote'
curl --fail --output /dev/null https://web.shop.default.apps.example.com/orders/
pm service backup shop --all

check_out dropped_column
sed -i /coupon/d orders/models.py
show 'pm deploy --rehearse' --fails

cp -r "$sources/releases/harmless/." .
check_out outside_call
show 'pm deploy --rehearse' --fails
show 'echo'

pm release promote shop 3 --yes
show 'pm rollback' --fails
show 'pm release rehearsals'
