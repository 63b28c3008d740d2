# A Next.js project with BullMQ goes to production.
# network: host
start_cluster 1 --toolchains conda-forge
# curl drops the first colon of a value without quotes.
sed -i 's/^connect-to = \(:.*\)/connect-to = "\1"/' ~/.curlrc
cp -r "$files" shop
cd shop
sed -i "1a $(block json)," package.json
echo 24 >.nvmrc
block ts >worker.ts
npm install --package-lock-only --no-audit --no-fund --no-update-notifier

eval "$(block sh 2)"
show 'pm deploy'
show 'pm status'
eventually prints 'Stored order 1' curl -fsS -X POST https://web.shop.default.apps.example.com/orders
show 'pm logs' --until 'Sent the receipt'
eval "$(block sh 3)"
eval "$(block sh 4)"

replace 127.0.0.1 203.0.113.1
show 'pm domain add'
eventually prints 'Orders: ' curl -fsS https://shop.example.com/
