# An application with three releases is rolled back, restarted, and gets a canary release.
start_cluster 1
sample_project shop
git init --quiet
git add .
git commit --quiet --message 'Open the shop'
pm deploy
pm env set shop LOG_LEVEL=debug
echo '# A change.' >>app.py
git commit --quiet --all --message 'Show the prices'
pm deploy

cd
show 'pm release list' --until '^r2 .* ready .*web=0/1'
show 'pm rollback'
show 'pm restart'

cd shop
echo '# Another change.' >>app.py
git commit --quiet --all --message 'Add a discount'
show 'pm deploy --no-promote'
show 'pm release promote'
