# The steps of languages.rs. Each project answers with the version of its language, which Debian 12 and 13 lack.
. "${BASH_SOURCE%/*}/../checks.sh"

# `visit NAME [SERVER]`
visit() {
    local address
    address=$(ssh -G "${2:-one}" | sed -n 's/^hostname //p')
    curl -fsS --noproxy '*' --retry 60 --retry-delay 1 --retry-all-errors -H "Host: web.$1.default.$(cat hostname)" "http://$address/" 2>/dev/null
}
sql() { pm service shell py db <<<"\\t on \\a"$'\n'"$1" | tail -1; }
# `file PATH LINE…`
file() { mkdir -p "${1%/*}" && printf '%s\n' "${@:2}" >"$1"; }
# The stored and the unpacked packages, which include the toolchains. Files come and go while it counts.
used_bytes() { ssh one 'du -scB1 /var/lib/paasmaker/*/packages 2>/dev/null | tail -1 | cut -f 1'; }

# Deploys a project, which must answer with a text, and notes both for later.
deploy() {
    local started=$SECONDS before
    before=$(used_bytes)
    pm deploy "$1"
    echo "measured $1: $((SECONDS - started)) s, $((($(used_bytes) - before) / 1000000)) MB"
    visit "$1" | has "$2"
    echo "$1 $2" >>deployed
}

up_with_mirror() {
    tar -C "$wheels" -c . | ssh one tar -x -C /opt/wheels
    ssh one "echo registry=$mirror/npm/ >/etc/npmrc; mkdir -p /etc/paasmaker"
    pm up one 2>&1 | tee up
    grep -oP 'https://paasmaker\.\K[^/]*' up | tail -1 >hostname
    ssh one "sed -i -E 's,http://\S+,$mirror/debian,' /etc/apt/sources.list
        echo 'toolchains: $mirror/conda-forge' >>/etc/paasmaker/paasmaker.yml; systemctl restart paasmaker"
    until pm cluster backup --accept-risk >/dev/null 2>&1; do pause; done
    until pm cluster status >status 2>&1; do tail -1 status && pause; done | stdbuf -oL uniq
}

# For recipes.rs. A rented server has Debian's security archive, and reaches PyPI.
prepare_for_recipes() {
    local address=${mirror#http://}
    ssh one ". /etc/os-release; echo deb $mirror/debian-security \$VERSION_CODENAME-security main >>/etc/apt/sources.list
        printf '[global]\nindex-url = $mirror/pypi/simple\ntrusted-host = $address\n' >/etc/pip.conf"
    pm runtime add mariadb
    pm cluster isolate open "$address"
    fails eval "pm cluster isolate show | grep 'not isolated'"
}

become_another_system() {
    ssh one "sed -i --follow-symlinks s/^ID=.*/ID=other/ /etc/os-release; rm /usr/bin/{apt-get,apt-cache,dpkg-deb}
        systemctl set-environment DEBIAN_MIRROR=$mirror/debian; systemctl restart paasmaker"
    until pm cluster status >/dev/null 2>&1; do pause; done
}

in_python() {
    file py/.python-version 3.12
    file py/requirements.txt ./native
    file py/native/setup.py 'import setuptools' 'setuptools.setup(name="native", ext_modules=[setuptools.Extension("native", ["native.c"])])'
    file py/native/native.c '#include <Python.h>' 'static PyModuleDef module = {PyModuleDef_HEAD_INIT, "native", PY_VERSION, -1};' \
        'PyMODINIT_FUNC PyInit_native(void) { return PyModule_Create(&module); }'
    file py/Procfile "web: python -c 'import native; print(native.__doc__)' > index.html && exec python -m http.server \$PORT"
    deploy py 3.12.
    pm service create py db --plugin postgres
    sql "create table notes (text text); insert into notes values ('first')"
    sql 'show server_version' | has 18.
}

in_node() {
    file js/.nvmrc 24
    file js/package.json '{"name": "js", "scripts": {"install": "node-gyp rebuild", "start": "node main.js"}}'
    file js/binding.gyp '{"targets": [{"target_name": "native", "sources": ["native.cc"]}]}'
    file js/native.cc '#include <node.h>' 'void Init(v8::Local<v8::Object>) {}' 'NODE_MODULE(native, Init)'
    file js/main.js 'require("./build/Release/native"); require("http").createServer((_, out) => out.end(process.version)).listen(process.env.PORT)'
    deploy js v24.
}

second_application() {
    for name in first second; do
        file $name/.nvmrc 22
        file $name/server.js 'require("http").createServer((_, out) => out.end(process.version)).listen(process.env.PORT)'
        deploy $name v22.
    done
    equal "$(ssh one "find /var/lib/paasmaker -path '*/tree/bin/node'" | wc -l)" 2
}

# X12. This patch release is not among conda-forge's.
in_ruby() {
    file gem/metadata '--- !ruby/object:Gem::Specification' 'name: native' 'version: !ruby/object:Gem::Version {version: "1"}' \
        'platform: ruby' 'summary: Native' 'authors: [Tests]' 'specification_version: 4' 'require_paths: [lib]' 'dependencies: []' \
        'files: [extconf.rb, native.cc]' 'extensions: [extconf.rb]'
    file gem/extconf.rb 'require "mkmf"' 'create_makefile("native")'
    file gem/native.cc '#include <ruby.h>' '#include <ruby/version.h>' \
        'extern "C" void Init_native() { rb_define_global_const("NATIVE", rb_str_new_cstr(ruby_version)); }'
    file rb/Gemfile 'ruby "3.4.0"' 'gem "native"'
    mkdir -p rb/vendor/cache
    (cd gem && gzip metadata && tar -czf data.tar.gz extconf.rb native.cc && tar -cf ../rb/vendor/cache/native-1.gem ./*.gz --transform 's,^\./,,')
    file rb/main.rb 'require "native"; require "socket"' 'server = TCPServer.new(ENV["PORT"].to_i)' \
        'loop { client = server.accept; nil while client.gets&.chomp&.size&.positive?; client.print "HTTP/1.0 200 OK\r\n\r\n#{NATIVE}"; client.close }'
    file rb/Procfile 'web: bundle exec ruby main.rb'
    deploy rb 3.4.
}

in_php() {
    local version
    version=$(ssh one 'grep -q trixie /etc/os-release && echo 8.2 || echo 8.4')
    file php/composer.json "{\"require\": {\"php\": \"$version.*\", \"ext-intl\": \"*\"}, \"repositories\": [{\"packagist.org\": false}]}"
    file php/index.php '<?php require "vendor/autoload.php"; echo PHP_SAPI, " ", transliterator_transliterate("Upper", "php "), PHP_VERSION;'
    deploy php "fpm-fcgi PHP $version."
}

in_go() {
    file go/.go-version 1.25
    file go/go.mod 'module example.test/server' 'go 1.25'
    file go/main.go 'package main' 'import ("fmt"; "net/http"; "os"; "runtime")' \
        'func main() { http.ListenAndServe(":"+os.Getenv("PORT"), http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) { fmt.Fprint(out, runtime.Version()) })) }'
    deploy go go1.25.
}

# This kind of project needs no plugin from Maven's registry.
in_java() {
    file java/pom.xml '<project><modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>site</artifactId><version>1</version>' \
        '<packaging>pom</packaging><properties><maven.compiler.release>25</maven.compiler.release></properties></project>'
    file java/Site.java 'void main() throws Exception {' \
        'var address = new InetSocketAddress(Integer.parseInt(System.getenv("PORT")));' \
        'var handler = com.sun.net.httpserver.HttpHandlers.of(200, new com.sun.net.httpserver.Headers(), "Java " + Runtime.version());' \
        'com.sun.net.httpserver.HttpServer.create(address, 0, "/", handler).start(); }'
    file java/Procfile 'web: java Site.java'
    deploy java 'Java 25.'
}

in_rust() {
    file rs/rust-toolchain.toml '[toolchain]' 'channel = "1.90.0"'
    file rs/Cargo.toml '[package]' 'name = "site"' 'edition = "2024"'
    file rs/build.rs 'fn main() { let version = std::process::Command::new("rustc").arg("-V").output().unwrap().stdout;' \
        'print!("cargo::rustc-env=COMPILER={}", String::from_utf8(version).unwrap()); }'
    file rs/src/main.rs 'use std::io::{Read, Write};' \
        'fn main() { for mut client in std::net::TcpListener::bind(format!("0.0.0.0:{}", std::env::var("PORT").unwrap())).unwrap().incoming().flatten() {' \
        'client.read(&mut [0; 4096]).and_then(|_| write!(client, "HTTP/1.0 200 OK\r\n\r\n{}", env!("COMPILER"))).ok(); } }'
    deploy rs 'rustc 1.90.0'
}

in_elixir() {
    file ex/mix.exs 'defmodule Site.MixProject do' 'use Mix.Project' 'def project, do: [app: :site, version: "1.0.0", elixir: "~> 1.19"]' 'end'
    file ex/lib/site.ex 'defmodule Site do' 'def run do' \
        '{:ok, server} = :gen_tcp.listen(String.to_integer(System.get_env("PORT")), active: false, reuseaddr: true)' \
        'for {:ok, client} <- Stream.repeatedly(fn -> :gen_tcp.accept(server) end) do' ':gen_tcp.recv(client, 0)' \
        ':gen_tcp.send(client, "HTTP/1.0 200 OK\r\n\r\nElixir #{System.version()}")' ':gen_tcp.close(client)' 'end' 'end' 'end'
    file ex/Procfile 'web: mix run --no-compile -e Site.run'
    deploy ex 'Elixir 1.'
}

in_dotnet() {
    file net/global.json '{"sdk": {"version": "9.0.199"}}'
    file net/nuget.config '<configuration><packageSources><clear /></packageSources></configuration>'
    file net/site.csproj '<Project Sdk="Microsoft.NET.Sdk.Web"><PropertyGroup><TargetFramework>net9.0</TargetFramework>' \
        '<ImplicitUsings>enable</ImplicitUsings></PropertyGroup></Project>'
    file net/Program.cs 'var site = WebApplication.Create(args);' 'site.MapGet("/", () => $".NET {Environment.Version}");' 'site.Run();'
    deploy net '.NET 9.'
}

# D10: nothing but a script names Bun.
in_bun() {
    file bun/.bun-version 1.3
    file bun/package.json '{"name": "site", "engines": {"node": "24"}, "scripts": {"start": "bun app.js"}}'
    file bun/app.js 'Bun.serve({fetch: () => new Response("Bun " + Bun.version)})'
    deploy bun 'Bun 1.3.'
}

in_deno() {
    file deno/.deno-version 2.5
    file deno/deno.json '{}'
    file deno/main.ts 'export default {fetch: () => new Response("Deno " + Deno.version.deno)}'
    deploy deno 'Deno 2.5.'
}

remove_own_programs() {
    ssh one "DEBIAN_FRONTEND=noninteractive apt-get -qq purge 'python3*' 'libpython3*' nodejs 'libnode*' 'postgresql*' >/dev/null; sync"
    fails ssh one 'type python3 || type node || type psql'
}

all_start_again() {
    while read -r name text; do visit "$name" </dev/null | has "$text"; done <deployed
    pm restart js
    visit js | has v24.
    equal "$(sql 'select text from notes')" first
    pm service backup py db
}

new_node_needs_nothing() {
    pm up --minimal one two
    pm runtime add network
    pm service standby py db | has 'is in sync'
}

restored_cluster_needs_nothing() {
    pm cluster backup cluster.tar
    for server in one two; do ssh $server systemctl stop paasmaker; done
    ssh three 'apt-get -qq install --no-install-recommends nftables iproute2 >/dev/null'
    pm up --minimal three --restore cluster.tar --yes
    visit js three | has v24.
    equal "$(sql 'select text from notes')" first
}
