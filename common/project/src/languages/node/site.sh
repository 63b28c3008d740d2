# Finds the site that the build has made, and moves it to $root. The code of a server must not become part of it.
server=$(ls -dU "$root"/server.{js,mjs,cjs} "$root"/server/{server,index,entry,entry-server,main}.{js,mjs} 2> /dev/null | head -n 1 || true)
for site in "$root" "$root"/{client,browser,public} dist build out {dist,build}/client dist/*/browser .output/public ""; do
  [ ! -e "$site/index.html" ] || break
done
if [ -n "$server" ] && { [ -z "$site" ] || [ "${server%/*}" = "$site" ]; }; then
  echo "pm: the build has made the server $server: name its command in a Procfile, as \`web: COMMAND\`"; exit 1
elif [ -z "$site" ] && [ -z "$(find "$root" -name '*.html' -print -quit 2> /dev/null)" ]; then
  echo "pm: the build has made no index.html in $root: name the program to run in a Procfile, as \`web: COMMAND\`"; exit 1
elif [ -n "$site" ] && [ "$site" != "$root" ]; then
  echo "The site is in $site."
  mv "$site" .site; rm -rf "$root"; mkdir -p "$(dirname "$root")"; mv .site "$root"
elif [ -n "$server" ]; then
  rm -r "$root/server"
fi
