# The packages of a release of Debian. A node with Debian uses its own mirrors, and apt checks signatures and digests.
# On other systems, $INSTALLER does the same work.
is_debian() { (. /etc/os-release && [ "$ID" = debian ]); }

# Makes apt use a release, as if nothing were installed.
use_release() {
    local directory=/cache/apt/$1 own
    own=$(. /etc/os-release && echo "$VERSION_CODENAME")
    mkdir -p "$directory/lists/partial" /tmp/apt/{archives/partial,empty}
    : > "$directory/status"
    env -u APT_CONFIG apt-get indextargets --no-release-info --format '$(REPO_URI) $(RELEASE) $(COMPONENT)' |
        sed -n -E "s,^(\S+) $own(-security)? main$,deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] \1 $1\2 main,p" |
        sort -u > "$directory/sources.list"
    cat > "$directory/apt.conf" <<END
Dir::State "$directory"; Dir::State::status "$directory/status"; Dir::Cache "/tmp/apt";
Dir::Etc::SourceList "$directory/sources.list"; Dir::Etc::SourceParts "/tmp/apt/empty";
Dir::Etc::Preferences "/nonexistent"; Dir::Etc::PreferencesParts "/tmp/apt/empty";
Acquire::Languages "none"; Debug::NoLocking "true";
END
    export APT_CONFIG=$directory/apt.conf
}

# `newest_version RELEASE PACKAGE`
newest_version() {
    is_debian || { "$PYTHON" -c "$INSTALLER" version "$@"; return; }
    use_release "$1"
    # Another maker's repository may be among the sources. It fails without Debian's signature, and is not used.
    # The node may be configured to accept unsigned lists, which only the command line overrides.
    apt-get -qq update -oAcquire::Allow{Insecure,Weak,DowngradeToInsecure}Repositories=false 2> /tmp/errors || true
    apt-cache show --no-all-versions "$2" 2> /dev/null | sed -n -E 's/^Version: ([0-9]+:)?([0-9.]+).*/\2/p' | grep . ||
        { cat /tmp/errors >&2 && return 1; }
}

# `unpack only|with-dependencies RELEASE DIRECTORY PACKAGE…`
unpack() {
    local file
    is_debian || { "$PYTHON" -c "$INSTALLER" "$@"; return; }
    use_release "$2"
    if [ "$1" = only ]; then
        (cd /tmp/apt/archives && apt-get -qq download "${@:4}")
    else
        apt-get -qq --yes --download-only --no-install-recommends install "${@:4}" > /dev/null
    fi
    for file in /tmp/apt/archives/*.deb; do
        dpkg-deb --extract "$file" "$3"
        rm "$file"
    done
}
