# The helpers of the tests whose steps are functions in a script.
set -euo pipefail
shopt -s inherit_errexit
trap 'echo "failed in line $LINENO: $BASH_COMMAND" >&2' ERR
set -E

# Shows its input, which must contain the text.
has() { tee -a /dev/stderr | grep -cF -- "$1" >/dev/null; }
# The time between two looks at a condition.
pause() { sleep 0.2; }
fails() { ! "$@" 2>&1; }
equal() { [ "$1" = "$2" ] || { echo "expected '$2', found '$1'" >&2 && false; }; }
