# A cluster grows from one server to three, and then loses the first.
boot_servers 3
pm up root@one --domain apps.example.com --certificates cluster --minimal
sample_project shop
pm service create shop db --plugin postgres
pm deploy
pm service shell shop db <<<'CREATE TABLE orders AS SELECT 4711 AS id'

show 'pm up --add' --with --minimal
show 'pm cluster what-if' --any-status
show 'pm service standby'
show 'pm scale'
show 'pm status'
show 'pm cluster what-if' --any-status

# The other servers cannot tell this from a power cut.
ip link set cable1 down
eventually pm run shop -- sh -c 'psql "$DATABASE_URL" -c "UPDATE orders SET id = id"'
eventually prints Hello curl --connect-to ::203.0.113.2: https://web.shop.default.apps.example.com/
show 'pm service show'
prints 4711 pm service shell shop db <<<'SELECT id FROM orders'

ip link set cable1 up
eventually prints 'is in sync' pm service show shop db

# Step 4 comes last, because kept files would put both instances on one server.
pm service create shop queue --plugin managedredis
pm keep shop uploads
eval "$(block sh 1)"
