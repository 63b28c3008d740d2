FROM base AS maker
COPY version .
RUN mkdir tree && cp version tree && chown -R app:staff tree && chmod 2750 tree/version && ln -s version tree/link
FROM scratch
COPY --from=0 /bin/busybox /bin/
COPY --from=maker /out/tree /kept
COPY --from=1 --chown=5:6 /out/version /owned
