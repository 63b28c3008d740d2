# Finds what the build has made, and writes the script that starts it.
first() { for file; do [ ! -f "$file" ] || { echo "$file"; return; }; done; }
mkdir -p .server
program=$(first .output/server/index.mjs dist/server/entry.mjs dist/*/server/server.mjs {dist,build}/server.{js,mjs,cjs})
handler=$(first {dist,build}/server/{server,index}.{js,mjs})
page=$(first {dist,build,out,dist/client,build/client,.output/public,dist/*/browser}/index.html)
[ -n "$program$handler$page" ] || program=$(first {dist,dist/src,build,out}/{server,main,index,app}.{js,mjs,cjs})
if [ -z "$program" ] && [ -n "$handler" ] && { [ -d "${handler%/server/*}/client" ] || [ -z "$page" ]; }; then
  # It exports a function for requests, or listens itself.
  files=${handler%/server/*}/client; answer="(await import('../$handler')).default?.fetch"
elif [ -z "$program" ] && [ -n "$page" ]; then
  rm -rf "${page%/*}/server"
  files=${page%/*}; answer="() => new Response(readFileSync('$page'), { headers: { 'content-type': 'text/html' } })"
elif [ -z "$program" ]; then
  echo "pm: the build has made neither a server nor an index.html: name the program to run in a Procfile, as \`web: COMMAND\`"; exit 1
fi
if [ -z "$program" ]; then
  npm install --prefix .server --no-audit --no-fund srvx@1
  program=.server/host.mjs
  cat > $program <<END
import { readFileSync } from 'node:fs';
import { serve } from 'srvx';
import { staticMiddleware } from 'srvx/static';
const fetch = $answer;
if (fetch) serve({ fetch, trustProxy: true, middleware: [staticMiddleware({ dir: '$files' })] });
END
fi
echo "The server is ${handler:-$program}."
echo "exec node $program" > .server/start
