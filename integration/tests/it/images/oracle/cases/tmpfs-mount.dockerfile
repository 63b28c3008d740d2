FROM base
COPY version covered/
RUN --mount=type=tmpfs,target=covered ls covered >listed && touch covered/lost
RUN --mount=type=tmpfs,target=/small,size=64k cp /bin/busybox /small || touch full
