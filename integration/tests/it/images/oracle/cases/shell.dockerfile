FROM base AS parent
SHELL ["/bin/env", "CHOSEN=yes", "/bin/sh", "-o", "pipefail", "-c"]
FROM parent
COPY version .
RUN false | true || echo $CHOSEN >pipefail
CMD echo started
HEALTHCHECK CMD ["test", "-d", "/out"]
