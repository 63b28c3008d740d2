# Usage: mac.sh REPOSITORY, in an empty directory.
#
# Builds and installs a release as on a Mac with ARM. The PATH has only tools that macOS has, and they refuse the
# options that its manuals do not list. The compilers only write small scripts.
. "${BASH_SOURCE%/*}/../checks.sh"
repository=$1
mkdir -p tools rust/bin home/.cache/paasmaker/zig/bin

# `tool NAME SCRIPT`
tool() { printf '#!/bin/sh\nset -eu\n%s\n' "$2" >"tools/$1" && chmod +x "tools/$1"; }

# `limited NAME LETTERS`: the program of this machine, with only these options.
limited() {
    tool "$1" 'for word in "$@"; do
        case $word in -*[!'"$2"']*) echo "$0: illegal option $word" >&2 && exit 64 ;; esac
    done
    exec '"$(command -v "$1")"' "$@"'
}

for name in bash sh cat cksum dirname id; do ln -s "$(command -v $name)" tools; done
for options in chmod:R cp:fpR cut:df grep:aoqE install:m mkdir:p mktemp:d mv:f rm:fr sed:enE sort:nu tail:n; do
    limited "${options%:*}" "${options#*:}"
done
tool shasum 'shift 2; exec '"$(command -v sha256sum)"' "$@"'
tool uname 'case $1 in -s) echo Darwin ;; -m) echo arm64 ;; esac'
tool rustc 'echo "$HOME/../rust/lib"'
# It writes its input to its output, and adds the name of a table of symbols if it is asked for those.
tool objcopy 'for word in "$@"; do input=${output:-} output=$word; done
    cat "$input" >"$output"
    [ "$1" != --only-keep-debug ] || echo .symtab >>"$output"'
mv tools/objcopy rust/bin/rust-objcopy
tool rustup 'echo "$@" >>"$HOME/rustup.log"'
ln -s /bin/true home/.cache/paasmaker/zig/bin/pip
# A program for Linux cannot run on a Mac.
tool cargo 'for last in "$@"; do :; done
    case $1 in
    build) folder=dist script="echo pm for macOS" ;;
    zigbuild) folder=${last%.2.28}/dist script="exit 126 # $last GLIBC_2.9 GLIBC_2.${NEEDS_GLIBC:-28}" ;;
    esac
    mkdir -p "$CARGO_TARGET_DIR/$folder"
    printf "#!/bin/sh\n%s\n" "$script" >"$CARGO_TARGET_DIR/$folder/pm"
    chmod 755 "$CARGO_TARGET_DIR/$folder/pm"'

on_mac() {
    env -i PATH="$PWD/tools" HOME="$PWD/home" CARGO_TARGET_DIR="$PWD/target" PM_INSTALL_DIR="$PWD/my bin" \
        SOURCE_DATE_EPOCH=1 BASH_COMPAT=32 "$@"
}
release=$repository/scripts/release

# Newer Bashes accept their own syntax even with BASH_COMPAT.
fails grep -nE 'mapfile|readarray|coproc|(declare|local) -[Agnlu]|\$\{\w+(,|\^|@)|&>>|\|&|;;?&|\[\[ -v|\[-1\]' \
    "$release" "$repository/scripts/split-symbols"

on_mac "$release" 'my downloads'
equal "$(ls 'my downloads' | LC_ALL=C sort | sed -E 's/-[0-9]+$//' | xargs)" \
    'SHA256SUMS install.sh pm-linux-x86_64 pm-macos-arm64 symbols-linux-x86_64 symbols-macos-arm64'
equal "$(grep -c symbols- 'my downloads/SHA256SUMS')" 2

on_mac sh 'my downloads/install.sh' | has 'Installed pm for macOS'
cd 'my bin/pm-downloads'
sha256sum --check --ignore-missing SHA256SUMS | has 'pm-linux-x86_64: OK'
equal "$(ls | LC_ALL=C sort | xargs)" 'SHA256SUMS pm-linux-x86_64'
cd ../..

# `pm up` prints this command for a server with ARM.
on_mac "$release" --target aarch64 'my bin/pm-downloads'
has 'target add aarch64-unknown-linux-gnu' <home/rustup.log
has aarch64-unknown-linux-gnu.2.28 <'my bin/pm-downloads/pm-linux-aarch64'
equal "$(grep -c pm-linux- 'my bin/pm-downloads/SHA256SUMS')" 2

fails on_mac NEEDS_GLIBC=34 "$release" --target aarch64 newer | has 'needs glibc 2.34'
fails on_mac "$release" --target riscv64 | has 'takes x86_64 or aarch64'
