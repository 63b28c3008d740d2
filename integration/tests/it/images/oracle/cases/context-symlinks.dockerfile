#@ first mkdir src; echo a >src/a; echo b >src/b; ln -s a src/link; ln -s missing src/dangling; ln -s /srv/data src/absolute
#@ second ln -sf b src/link
FROM base
COPY src kept
COPY src/link followed
