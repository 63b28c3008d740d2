# Prints one line with the names of the targets that respond. Each line of the file `targets` has a name, a host and a
# port. Every server of the test responds to this request, if only with an error.
while read -r name host port; do
    printf 'PING\r\n\r\n' | busybox timeout 10 busybox nc "$host" "$port" 2>/dev/null | busybox grep -q . && echo "$name" &
done < "$1" | busybox sort | busybox xargs echo reached:
