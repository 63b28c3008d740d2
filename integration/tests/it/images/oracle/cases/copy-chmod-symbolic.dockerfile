#@ first mkdir -p src/sub; touch src/sub/file
FROM base
COPY --chmod=+x version script
ADD --chmod=u+x,go-r version added
COPY --chmod=u=rwX,g=rX,o= src tree
ARG MODE=640
COPY --chmod=$MODE version by-argument
