# An application moves in with its variables, and its data is imported twice.
heroku() {
    if [ "$1" = config:get ]; then
        pm run shop -- /run/paasmaker/pm service client url old </dev/null
    else
        echo '{"DATABASE_URL": "postgres://old", "LOG_LEVEL": "info", "STRIPE_KEY": "a-key-for-payments"}'
    fi
}

# Usage: orders_at_heroku COUNT. The service `old` stands in for Heroku's database, because the application can reach it.
orders_at_heroku() {
    pm service shell shop old <<<"DROP TABLE IF EXISTS orders;
        CREATE TABLE orders AS SELECT generate_series(1, $1) AS id"
}

start_cluster 1
sample_project shop
echo 'worker: sleep infinity' >>Procfile
echo 'release: psql $DATABASE_URL -c "CREATE TABLE IF NOT EXISTS orders (id int)"' >>Procfile

show 'pm service create'
show 'heroku config'
pm service create shop queue --plugin managedredis
show 'pm deploy'

pm scale shop worker=0
pm service create shop old --plugin postgres
orders_at_heroku 100
eval "$(block sh 4)"
prints 100 pm service shell shop db <<<'SELECT count(*) FROM orders'

orders_at_heroku 120
prints OK pm service shell shop queue <<<FLUSHALL
eval "$(block sh 7)"
prints 120 pm service shell shop db <<<'SELECT count(*) FROM orders'
show 'pm domain add'
point_domain shop.example.com
eval "$(block sh 8)"
eventually prints Hello curl -fsS https://shop.example.com/
