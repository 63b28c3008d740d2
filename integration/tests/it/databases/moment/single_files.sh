# Lists, downloads and restores single files of a backup of `shop`, whose directory is /data/files.
# shellcheck shell=bash

inside() { pm run shop -- sh -c "cd /data/files && $1"; }
equal() { [ "$1" = "$2" ] || { echo "expected '$2', but got '$1'" >&2 && exit 1; }; }

# Runs a command that must fail with this text, and without any output.
refused() {
    local text=$1
    shift
    if "$@" >refused.out 2>refused.err; then
        echo "not refused: $*" >&2
        exit 1
    fi
    equal "$(cat refused.out)" ""
    tr -s ' \n' ' ' <refused.err | grep -F -- "$text" || { cat refused.err >&2 && exit 1; }
}

inside "mkdir -p photos/2026 && echo old >'photos/2026/a & b+.txt' && echo old >photos/logo && echo old >other"
inside "python3 -c 'import sqlite3; sqlite3.connect(\"app.db\").execute(\"create table old (id)\")'"
pm service backup shop
inside "rm -r photos/2026 app.db && echo new >photos/logo && echo new >photos/added && echo new >other"

equal "$(pm service backup shop --list 1 --path ./photos/ | grep -o 'photos/.*' | tr '\n' ,)" \
    "photos/2026/a & b+.txt,photos/logo,"
equal "$(pm service backup shop --download 1 --file '/photos/2026/a & b+.txt')" old
equal "$(pm service backup shop --download 1 --path photos/logo other | tar tz | sort | tr '\n' ,)" \
    "./other,./photos/,./photos/logo,"

refused "--list 1" pm service backup shop --download 1 --path other missing
refused "is a folder" pm service backup shop --download 1 --file photos
refused "--yes" pm service restore shop --path photos
refused "pm stop shop" pm service restore shop --path app.db --yes

pm service restore shop --path photos --yes | grep -F -- "--backup 2 --path photos"
equal "$(inside "cat photos/2026/* photos/logo photos/added other" | tr '\n' ,)" "old,old,new,new,"

pm service restore shop --backup 2 --path photos --yes
equal "$(inside "cat photos/logo")" new

# The default is still backup 1: the later ones do not have the database.
pm stop shop --yes
pm service restore shop --path app.db --yes
pm start shop
inside "test -s app.db"

refused "would delete backup 2" pm service restore shop --backup 2 --path photos --yes
echo "all steps have passed"
