FROM base
COPY version .
# The shell's own variables, and those for tracing, depend on the versions of BusyBox and Docker.
RUN env | grep -vE '^(SHLVL=|_=|OTEL_|TRACEPARENT=)' | sort >variables
RUN umask >umask && echo $(id -u) $(id -g) >ids && cat >input
RUN for name in null zero random urandom; do test -c /dev/$name || exit; done; \
    touch /dev/shm/file && echo output >/dev/stdout && grep -q localhost /etc/hosts
