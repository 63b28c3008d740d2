# Uploads get a standby, which takes over when their machine loses its power.
start_cluster 1
sample_project shop
mkdir uploads
echo 'a photo' >uploads/photo.jpg
pm deploy
pm keep shop uploads
add_server two
add_server three
eventually has_three_voters
# The first server must stay up, because the client uses it.
pm service move shop kept --to two --yes

show 'pm service standby'
show 'pm service show'

cut_power two
eventually prints 'takeover' pm status shop
show 'pm service takeover' --with --yes
prints 'a photo' pm run shop -- cat uploads/photo.jpg

power_on two
show 'pm service show' --until 'kept-node'
show 'pm service losses'
show 'pm service standby'
pm cluster what-if lose two
