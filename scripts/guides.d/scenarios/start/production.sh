# A project goes from three empty servers to production.
boot_servers 3
start_bucket
replace "$bucket_endpoint" https://s3.example.com
sample_project shop
cd

show 'pm up' --with '--minimal --certificates cluster'
accept_invitation "$shown"

show 'pm service create'
show 'pm deploy'
show 'pm service standby'
show 'pm scale'
show 'pm domain add'
show 'pm cluster bucket' --with --passphrase-stdin --input $'secret key\nthe passphrase of a guide'
cp "$shown" lines.txt
start_receiver
show 'pm notify add' --input "$receiver_url"
show 'pm protect'
show 'pm status'
show 'pm cluster backup --check'
