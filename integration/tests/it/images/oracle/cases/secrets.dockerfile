#@ secret TOKEN=sesame-token
#@ secret OTHER=sesame-other
FROM base
COPY version .
RUN --mount=type=secret,id=TOKEN,required cat /run/secrets/* >first
RUN --mount=type=secret,id=OTHER cat /run/secrets/* >second
RUN find /dev/shm /run /tmp -type f >files; env | grep sesame >variables || true
