# Changes or lists the files in a directory. Usage: files.sh DIRECTORY FUNCTION [SEED]
set -euo pipefail

fill() {
    mkdir -p folder{0..2} empty
    for name in folder{0..2}/{0..3} $'odd \n\xff%41'; do head -c 300K /dev/urandom >"$name"; done
    truncate -s 5M sparse
    echo end >>sparse
    ln -s nowhere link
}

change() {
    RANDOM=$1
    for _ in {1..6}; do
        local file=folder$((RANDOM % 3))/$((RANDOM % 5)) other=folder$((RANDOM % 3))/$((RANDOM % 5))
        local bytes=$((RANDOM * 9))
        [ "$file" != "$other" ] || continue
        [ -e "$file" ] || : >"$file"

        case $((RANDOM % 9)) in
        0) head -c $bytes /dev/urandom >new && mv new "$file" ;;
        1) head -c $((bytes / 5)) /dev/urandom >>"$file" ;;
        2) truncate -s $bytes "$file" ;;
        3) head -c 99 /dev/urandom | dd of="$file" bs=1 seek=$bytes conv=notrunc status=none ;;
        4) rm -f "$other" && mv "$file" "$other" ;;
        5) rm -f "$other" && ln "$file" "$other" ;;
        6) rm "$file" ;;
        7) chmod "6$((RANDOM % 8))0" "$file" && chmod "7$((RANDOM % 8))0" "${file%/*}" ;;
        8) mv folder0 swapped && mv folder1 folder0 && mv swapped folder1 ;;
        esac
    done
    head -c 20K /dev/urandom >"upload$1"
}

list() {
    export LC_ALL=C
    {
        find . -mindepth 1 -printf '%p %M %l\n'
        find . -type f -printf '%p %n %s %T@\n' -exec sha256sum {} +
    } | sort | cat -v
}

cd "$1"
"${@:2}"
