#@ secret TOKEN=two "words"
#@ secret KEY=named by its target
FROM base
COPY version .
RUN --mount=type=secret,id=TOKEN,target=/tmp/token,uid=1000,gid=50,mode=0440,required=true cp -p /tmp/token .
RUN --mount=type=secret,target=/run/secrets/KEY cp -p /run/secrets/KEY .
RUN --mount=type=secret,id=MISSING test -e /run/secrets/MISSING || touch no-secret
RUN --mount=type=ssh test -S "$SSH_AUTH_SOCK" || touch no-agent
