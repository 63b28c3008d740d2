# A domain gets its record, a certificate and redirects. Then a mock of Cloudflare is put in front of it.
start_cluster 1
sample_project shop
pm deploy

show 'pm domain add'
point_domain shop.example.com www.shop.example.com
show 'pm domain check'
show 'pm domain list' --until '^shop.example.com .* ends '

eval "$(block sh 1)"
eval "$(block sh 2)"
show 'curl' --until '301'
eval "$(block sh 3)"
eventually prints 'location: .*//shop.example.com/' curl --include https://www.shop.example.com/

on_server one "$tools/moto/bin/python" "$repository/integration/tests/it/certificates/providers.py" 8800 \
    >"$record/cloudflare.log" 2>&1 &
eventually on_server one curl --fail http://127.0.0.1:8800/history
replace example.test example.com
show 'pm domain cert dns' --with '--endpoint http://127.0.0.1:8800' --input right-4711

# A router with the page's setting believes a proxy at one of Cloudflare's addresses.
block yaml >"$work/paasmaker.yml"
add_server two --config "$work/paasmaker.yml"
ip address add 104.16.0.1/32 dev bridge
eventually curl --disable --fail --insecure --interface 104.16.0.1 --connect-to ::two: \
    --header 'X-Forwarded-For: 198.51.100.7' https://shop.example.com/
eventually prints 198.51.100.7 pm logs shop --requests

# The first router gets the setting from the cluster.
request_through_first_router() {
    curl --disable --fail --insecure --interface 104.16.0.1 --connect-to ::one: \
        --header 'X-Forwarded-For: 198.51.100.8' https://shop.example.com/ && pm logs shop --requests
}
eventually prints 198.51.100.8 request_through_first_router
