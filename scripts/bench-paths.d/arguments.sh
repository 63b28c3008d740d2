# Takes `[--counts] PM` from the arguments of the script, and loads the functions that measure.
usage() { sed -n '/^set /q; s/^# //p' "$0" >&2; exit 2; }

require() { # programs…
    local tool
    for tool; do
        command -v "$tool" >/dev/null || { echo "${0##*/}: $tool is not in the PATH" >&2; exit 1; }
    done
}

measurement=rates
if [ "${1:-}" = --counts ]; then
    measurement=counts
    shift
fi
[ -x "${1:-}" ] && [ "$EUID" = 0 ] || usage
program=$(realpath "$1")
shift
# shellcheck source=bench-paths.d/rates.sh
source "$(dirname "${BASH_SOURCE[0]}")/$measurement.sh"
