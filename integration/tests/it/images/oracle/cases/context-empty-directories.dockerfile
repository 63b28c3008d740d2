#@ first mkdir -p src/{empty,nested/empty} alone
#@ second rmdir src/empty; mkdir src/other
FROM base
COPY src .
COPY alone alone
