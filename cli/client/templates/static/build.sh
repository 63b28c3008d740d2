#!/bin/sh
# Builds the site in dist/: copies public/, and wraps each page in layout.html.
set -eu
cd "$(dirname "$0")"

rm -rf dist
cp -R public dist

find pages -name '*.html' | while IFS= read -r page; do
  target="dist/${page#pages/}"
  mkdir -p "$(dirname "$target")"
  sed -e "/<!-- content -->/r $page" -e '/<!-- content -->/d' layout.html >"$target"
done
