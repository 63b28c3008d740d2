# Recorded with Docker's containerd image store. Its older store keeps `later` a hard link to `version`.
FROM base
COPY version .
RUN cp version a && ln a b && ln a c && ln -s a relative && ln -s /missing dangling && mkfifo pipe
RUN rm a && ln version later && chown -h app relative
