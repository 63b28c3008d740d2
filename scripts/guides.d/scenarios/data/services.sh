# A database is added to a running application, opened, exported, imported and deleted.
start_cluster 1
sample_project shop
pm deploy

show 'pm service create'
sample_orders
show 'echo'
show 'pm service tunnel' --stop-at 'Ctrl-C'
show 'pm service show'

eval "$(block sh 2)"
show 'pm service import'

pm service rotate shop db
show 'pm service detach' --with --yes
show 'pm service delete' --with --yes --until Deleting
