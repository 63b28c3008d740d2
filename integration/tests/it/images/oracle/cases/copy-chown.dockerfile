#@ first mkdir -p src/sub; touch src/sub/file
FROM base
ARG OWNER=app:staff
COPY --chown=app version name
COPY --chown=12 version number
COPY --chown=65534:65534 version new/parents/
COPY --chown=$OWNER src tree
