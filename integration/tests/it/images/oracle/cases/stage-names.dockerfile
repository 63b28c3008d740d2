FROM base AS Builder
COPY version .
FROM base AS unused
RUN false
FROM base
COPY --from=builder /out/version lower
COPY --from=BUILDER /out/version upper
