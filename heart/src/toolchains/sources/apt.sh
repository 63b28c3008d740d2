# Makes apt use a release on the node's own mirrors, as if nothing were installed.
use_release() {
    local directory=/cache/apt/$1 own
    own=$(. /etc/os-release && [ "$ID" = debian ] && echo "$VERSION_CODENAME") || {
        echo 'only nodes with Debian can fetch its packages' >&2
        return 1
    }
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
