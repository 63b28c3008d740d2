# Usage: step COMMAND...
#
# Runs a command, and prints its time. When the script ends, it lists the times of all its steps.
step_times=
step() {
    local started=$SECONDS status=0 line
    printf '\n== %s\n' "$*"
    "$@" || status=$?
    printf -v line '%5d s  %s\n' $((SECONDS - started)) "$*"
    printf '== %s' "$line"
    step_times+=$line
    return $status
}
trap 'printf "\n%s%5d s  in all\n" "$step_times" $SECONDS' EXIT
