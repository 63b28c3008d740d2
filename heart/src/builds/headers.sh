# Links the headers of Node.js into node-gyp's cache, so that it downloads none. Many packages bring a node-gyp before
# 11.4, which does not read the variable.
link_node_headers() {
    local include=${npm_package_config_node_gyp_nodedir:-}/include version cache
    [ -f "$include/node/node_version.h" ] || return 0
    version=$(awk '/^#define NODE_(MAJOR|MINOR|PATCH)_VERSION / { printf "%s%s", dot, $3; dot = "." }' "$include/node/node_version.h")
    cache=$XDG_CACHE_HOME/node-gyp/$version
    if ! [ -f "$cache/include/node/node_version.h" ]; then
        mkdir -p "$cache/deps/uv/include" || return
        # node-gyp downloads the headers again if this number is lower than its own.
        echo 99 > "$cache/installVersion" || return
        # conda-forge has these beside `node`. Its other headers, such as sqlite3.h, would hide an addon's own.
        ln -sf "$include"/{uv.h,uv,openssl} "$cache/deps/uv/include" && ln -sf "$include" "$cache" || return
    fi
    unset npm_package_config_node_gyp_nodedir
}
link_node_headers || echo 'notice: could not link the headers of Node.js, so addons may download them' >&2
