# Keeps the downloads of package managers out of the release, whose top is their home directory.

# npm warns about the variables of pnpm, so only projects that may use pnpm get them.
if command -v pnpm > /dev/null || compgen -G 'pnpm-*.yaml' > /dev/null || compgen -G '*/pnpm-*.yaml' > /dev/null; then
    # pnpm 11 has its own prefix. Links into the store would lead nowhere in the release.
    export npm_config_store_dir=${npm_config_store_dir:-${XDG_CACHE_HOME%/}/pnpm-store}
    export pnpm_config_store_dir=${pnpm_config_store_dir:-$npm_config_store_dir}
    export npm_config_enable_global_virtual_store=false pnpm_config_enable_global_virtual_store=false
fi
# Yarn 1 installs programs in this folder, and with Plug'n'Play, the application reads its packages from there.
if [ "${YARN_NODE_LINKER:-}" = node-modules ] && grep -qs '^__metadata:' yarn.lock ./*/yarn.lock; then
    export YARN_GLOBAL_FOLDER=${YARN_GLOBAL_FOLDER:-${XDG_CACHE_HOME%/}/yarn-global}
fi

# The caches that tools make if a variable does not reach them. Others, such as Puppeteer's, have programs that the
# application runs.
pm__downloads=()
for pm__name in .npm/{_cacache,_logs} .pnpm-store .local/{share/pnpm/store,state/pnpm} .bun/install/cache \
    .yarn/{berry,cache} .node-gyp .turbo/cache .nx/cache .composer/cache .bundle/cache .cargo/{registry,git} \
    .cache/{pip,uv,pypoetry/cache,pypoetry/artifacts,yarn,pnpm,node-gyp,composer,go-build,typescript}; do
    # What the project has brought stays.
    [ -e "$HOME/$pm__name" ] || pm__downloads+=("$pm__name")
done

pm__remove_downloads() (
    [ "$HOME" -ef "$pm__workspace/code" ] && cd || exit 0
    for name in "${pm__downloads[@]}"; do
        [ -d "$name" ] || continue
        if [[ $name = .yarn/* && -n $(find . -name node_modules -prune -o -name '.pnp.*js' -print) ]]; then continue; fi
        rm -rf -- "$name" || true
    done
)
