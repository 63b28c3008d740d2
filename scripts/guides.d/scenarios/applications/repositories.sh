# A project is pushed to the cluster, and then connected to a real Gitea.
start_cluster 1
sample_project shop
git init --quiet
git add .
git commit --quiet --message 'Open the shop'
show 'pm repository remote'
show 'git push'

start_forge
echo '# A change.' >>app.py
git commit --quiet --all --message 'Show the prices'
git push --quiet origin main
show 'pm repository connect' --input "$token"

echo '# Another change.' >>app.py
git commit --quiet --all --message 'Add a discount'
git push --quiet origin main
eventually prints 'Add a discount' pm release list shop
show 'pm repository show' --until 'Add a discount +release 3'
