# A command and a request are scheduled, and run by hand.
start_cluster 1
sample_project shop
printf '%s\n' '#!/usr/bin/env python3' 'print("Deleted 42 expired sessions.")' >manage.py
chmod +x manage.py
pm deploy

show 'pm cron add'
show 'pm cron run'
show 'pm cron list'
show 'pm cron history'

eval "$(block sh 2)"
pm cron run shop clean
pm cron add shop both @daily --command "sh -c 'echo first && echo second'"
prints second pm cron run shop both
for verb in suspend resume remove; do
    pm cron "$verb" shop sessions
done

pm app validate "$repository/manifests/crons"
pm deploy "$repository/manifests/crons"
pm cron run chores clean
