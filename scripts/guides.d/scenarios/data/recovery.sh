# Deleted rows come back from the archive.
start_cluster 1
sample_shop
# With a schedule, the archive begins at once instead of after five minutes.
pm service backup shop --every 1d
eventually prints 'any time.* since' pm service show shop

# The time is given in whole seconds, so it must differ from the seconds before and after it.
is_past() {
    (($(date +%s) > $1))
}
before_mistake=$(($(date +%s) + 1))
eventually is_past "$before_mistake"
pm service shell shop db <<<'DELETE FROM orders'
replace "$(date --date "@$before_mistake" '+%F %T')" '2027-01-04 14:05:00'

show 'pm service restore'
show 'echo'
grep -q 1200 "$shown"
show 'pm service restore' --with --yes
show 'pm service show' --until 'any time.* since'
