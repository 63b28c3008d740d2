# A Django project with Celery goes to production.
# network: host
start_cluster 1 --toolchains conda-forge
# curl drops the first colon of a value without quotes.
sed -i 's/^connect-to = \(:.*\)/connect-to = "\1"/' ~/.curlrc
cp -r "$files" shop
cd shop
block requirements >requirements.txt
block python >>shop/settings.py

show 'pm deploy'
pm run shop -- env DJANGO_SUPERUSER_PASSWORD=unused \
    python manage.py createsuperuser --noinput --username ann --email ann@example.com
show 'pm status'
eventually prints 'Stored order 1' curl -fsS https://web.shop.default.apps.example.com/orders
curl -fsS https://web.shop.default.apps.example.com/static/site.css
show 'pm logs' --until succeeded
eval "$(block sh 3)"
eval "$(block sh 4)"
pm cron run shop sessions

replace 127.0.0.1 203.0.113.1
show 'pm domain add'
eventually prints 'Orders: 1' curl -fsS https://shop.example.com/
