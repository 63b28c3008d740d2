# A database is backed up, restored through a copy, and then backed up to a bucket on a schedule.
start_cluster 1
sample_shop

show 'pm service backup'
pm service shell shop db <<<'DELETE FROM orders'
show 'pm service show' --until succeeded
show 'pm service restore'
show 'pm service restore' --with --yes
prints 1200 pm service shell shop db <<<'SELECT count(*) FROM orders'

start_bucket
replace "$bucket_endpoint" https://s3.example.com
show 'pm cluster bucket' --with --passphrase-stdin --input $'secret key\nthe passphrase of a guide'
show 'pm service backup'

eval "$(block sh 3)"
prints 1200 pm service shell shop db <<<'SELECT count(*) FROM orders'
eval "$(block sh 4) --yes"
eval "$(block sh 6)"
pm service restore shop --all --yes
